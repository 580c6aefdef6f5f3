// Package program identifies and stores executables.
//
// A program is an executable that contains task functions. Its ID is the SHA-256 of its
// contents as 64 hexadecimal digits, so a rebuilt program has a new ID. A worker that
// runs a different executable downloads the program and starts it as a subprocess to run
// its functions.
package program
