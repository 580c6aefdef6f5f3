//go:build !linux && !darwin

package supervise

// workOf returns no usage on this platform, so an idle timeout acts as a fixed timeout.
func workOf(int) work { return work{} }
