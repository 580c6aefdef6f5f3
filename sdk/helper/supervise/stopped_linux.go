package supervise

import (
	"os"
	"strconv"
	"strings"
)

// stopOf reports whether a process is suspended, ignoring debugger stops (state t).
// number is the context switch count, which grows whenever the process runs. It is needed
// because tools such as cpulimit suspend a process many times per second.
func stopOf(pid int) (number uint64, stopped bool) {
	status, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil { // the process has exited
		return 0, false
	}

	for line := range strings.Lines(string(status)) {
		name, value, _ := strings.Cut(line, ":")
		value = strings.TrimSpace(value)

		switch name {
		case "State":
			if !strings.HasPrefix(value, "T") {
				return 0, false
			}
			stopped = true
		case "voluntary_ctxt_switches", "nonvoluntary_ctxt_switches":
			n, _ := strconv.ParseUint(value, 10, 64)
			number += n
		}
	}

	return number, stopped
}
