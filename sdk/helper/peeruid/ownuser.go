package peeruid

import "os"

// Unknown is the UID of a local peer whose user the system does not report.
const Unknown = -1

// IsOwn reports whether a UID reported by the kernel belongs to the current user or root.
// It rejects [Unknown] and, in a user namespace, the overflow UID, which all unmapped
// users share.
func IsOwn(uid int) bool {
	return uid == 0 || (uid > 0 && uid == os.Getuid() && !isOverflowUID(uid))
}
