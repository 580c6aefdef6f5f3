package supervise

import (
	"strings"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// suspendState reports whether a process is suspended, ignoring debugger stops (state t).
// number is the context switch count, which grows whenever the process runs. It is needed
// because tools such as cpulimit suspend a process many times per second.
func suspendState(pid int) (number uint64, stopped bool) {
	status, err := procfs.Process(pid).Status()
	if err != nil || !strings.HasPrefix(status.Field("State"), "T") {
		return 0, false
	}
	return status.Count("voluntary_ctxt_switches") + status.Count("nonvoluntary_ctxt_switches"), true
}
