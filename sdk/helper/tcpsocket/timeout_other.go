//go:build !linux && !darwin

package tcpsocket

import "time"

// setDefaultTimeout keeps the system's limit on retransmissions.
func setDefaultTimeout(int, time.Duration) error { return nil }
