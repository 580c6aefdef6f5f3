// Package config loads a program's configuration from layers. In increasing order of
// precedence, they are:
//
//  1. defaults, which are the initial values of the variables bound to the keys
//  2. keys under "distributed" in Dask's own files and DASK_* environment variables;
//     unknown keys are ignored, and invalid values are ignored with a warning
//  3. gdask's system files, then the user's files
//  4. files given with --config, in order
//  5. environment variables, where GDASK_CLUSTER__N_WORKERS sets cluster.n-workers
//  6. flags
//
// Mappings are merged and other values are replaced. "-" and "_" are equivalent in keys.
// An unknown key is an error that names the file and the most similar key.
//
// A value's type is determined by its key and not by YAML, which would read 3.10 as 3.1
// and 010 as 8. Files, environment variables and flags therefore pass on the original
// input as an unquoted.Value.
//
// An empty value leaves a key unset. "1,000" is an error, because it could mean 1000 or 1. In
// free-form strings, such as environment variables for workers, "none" is an ordinary value. An
// environment variable sets a mapping as JSON. A leading ~/ in a path is the home directory, but
// preloads and the values in a plugin's own config are passed on as written.
//
// # Dask's configuration
//
// DASK_CONFIG and DASK_ROOT_CONFIG locate Dask's files. In distributed.nanny.environ and
// pre-spawn-environ, null removes a variable, such as the default OMP_NUM_THREADS. A Python module
// in distributed.worker.preload makes workers start Python immediately. If Dask's configuration
// names a module that the default class cannot find, it is ignored with a warning.
//
// # Limits
//
// These limits apply to each file, to the environment variables as a whole, and to the flags as a
// whole. Exceeding one is an error, except that a source of Dask's is ignored with a warning.
//
//   - A file, environment variable or flag: 1 MiB.
//   - Nesting depth: 100 levels.
//   - A full dotted key, a number, or a list of worker classes: 1,000 bytes.
//   - Values, counting each use of a YAML alias: 100,000, and 8 MiB with their keys.
//   - Text added by expanding $NAME in Dask's configuration: 8 MiB.
//   - Pools, and configured plugins of each kind: 1,000.
//
// A secret's file can be up to 1 MiB, and a scheduler file, certificate or private key up to 16
// MiB. Reading any of these files from a pipe times out after 10 seconds.
//
// Only the first 20 errors are printed, each with at most about 4,000 bytes. Misspelled names of up
// to 128 bytes get a suggestion.
package config
