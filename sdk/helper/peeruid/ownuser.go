package peeruid

import "os"

// IsOwn reports whether a UID reported by the kernel belongs to the current user or root.
// It also accepts -1, used on platforms that do not report UIDs. In a user namespace it
// rejects the overflow UID, which all unmapped users share.
func IsOwn(uid int) bool {
	return uid <= 0 || uid == os.Getuid() && !standsForMany(uid)
}
