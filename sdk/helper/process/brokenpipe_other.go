//go:build !unix

package process

// HangUpWithoutReader is a no-op. On this platform, a write to a broken pipe just returns
// an error.
func HangUpWithoutReader() (stop func()) { return func() {} }
