// Package gdaskgraph embeds the source of the Python package gdask_graph, the graph
// reader, so that a single binary can run it with any interpreter.
package gdaskgraph

import "embed"

// Name is the name of the Python package.
const Name = "gdask_graph"

// Source holds the files of the Python package.
//
//go:embed *.py
var Source embed.FS
