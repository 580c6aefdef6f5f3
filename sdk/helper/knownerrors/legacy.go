package knownerrors

import "strings"

// FromLegacyText returns the error that a peer of an older release reports only through its message, or nil. The
// strings are those of the releases, so they must not follow changes to the current messages.
func FromLegacyText(text string) error {
	switch {
	case strings.HasPrefix(text, "no operation "):
		return ErrUnknownOperation
	case strings.HasPrefix(text, "no batch "):
		return ErrBatchNotFound
	case strings.Contains(text, "worker: stopping"):
		return ErrWorkerStopping
	case strings.Contains(text, "cannot accept values while disconnected"):
		return ErrWorkerDisconnected
	case strings.Contains(text, "process has exited and will not be restarted"):
		return ErrProcessExited
	}
	return nil
}
