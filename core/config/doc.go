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
package config
