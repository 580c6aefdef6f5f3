// Package portable tests, on Linux, clusters that run the code that gdask uses on macOS.
// "make portable-test" runs the tests with the build overlay that .tools/portable generates.
// The Python counterpart is in sdk/python/tests/portable.
package portable
