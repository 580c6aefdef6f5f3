//go:build !unix

package childexit

// WaitWithoutReaping does nothing, since gdask starts no processes on this platform.
func WaitWithoutReaping(int) {}
