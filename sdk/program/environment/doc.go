// Package environment packs a Python client's code and packages, and unpacks them on workers' hosts.
//
// An environment is a [Manifest] and the layers that it lists. A layer is a tar archive compressed
// with zstd. All of them are files in the program store, named by their SHA-256, and package
// delivery transfers them. The manifest's hash is the ID of the environment.
//
// A host unpacks each layer once, into a directory of its own. For each set of layers that a worker
// needs, it builds another directory from hard links into those.
package environment
