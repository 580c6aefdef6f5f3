// Package suite runs black-box tests against plugin executables in any language, acting
// as their host and scheduler. The same cases run under go test and `gdask plugin test`;
// see [Worker].
package suite
