package record

// Suspects holds the tasks that must run alone because they may not fit in memory, by encoded key.
var Suspects = newTable[Suspect]("suspect")

// Suspect describes a task's part in out-of-memory deaths.
type Suspect struct {
	Excused  int   `msgpack:"excused,omitempty"`   // deaths that do not count toward allowed-failures
	TooSmall int64 `msgpack:"too_small,omitempty"` // largest memory limit under which the task died alone
}
