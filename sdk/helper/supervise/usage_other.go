//go:build !linux && !darwin

package supervise

// readUsage returns no usage on this platform, so an idle timeout acts as a fixed timeout.
func readUsage(int) usage { return usage{} }
