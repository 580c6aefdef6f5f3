package command

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// signalNames lists the signals that Slurm knows by name.
var signalNames = strings.Fields("HUP INT QUIT ABRT KILL ALRM TERM CHLD USR1 USR2 PIPE URG CONT STOP TSTP TTIN TTOU XCPU")

// maxStartTime is how long a script gets to install its handler. Slurm checks time limits at this interval.
const maxStartTime = 30 * time.Second

// A TimeSignal tells a task that its time is nearly over, as sbatch --signal does.
type TimeSignal struct {
	Name     string // without SIG, or a number
	ToScript bool   // otherwise it goes to the task's srun steps
	Lead     time.Duration
}

// ParseTimeSignal parses a value of sbatch --signal, such as B:USR1@90.
func ParseTimeSignal(text string) (s TimeSignal, ok bool) {
	text, s.ToScript = strings.CutPrefix(strings.ToUpper(text), "B:")
	name, seconds, _ := strings.Cut(text, "@")
	s.Name = strings.TrimPrefix(name, "SIG")

	lead, err := strconv.ParseUint(cmp.Or(seconds, "60"), 10, 16)
	s.Lead = time.Duration(lead) * time.Second

	number, _ := strconv.Atoi(name)
	return s, err == nil && (slices.Contains(signalNames, s.Name) || (number > 0 && number <= 64))
}

// dueAfter returns how long after its start a task gets the signal, and whether its job's end rather than its own time
// limit is the reason. limit and jobLeft count from the start too, and are 0 if unknown. due is 0 if both are.
func (s TimeSignal) dueAfter(limit, jobLeft time.Duration) (due time.Duration, isEarly bool) {
	end := cmp.Or(limit, jobLeft)
	if jobLeft > 0 {
		end = min(end, jobLeft)
	}
	if end == 0 {
		return 0, false
	}

	// A signal that arrives before its handler is installed kills the script.
	startTime := maxStartTime
	if limit > 0 {
		startTime = min(startTime, limit/4)
	}
	return max(end-s.Lead-2*requestInterval, startTime), limit > 0 && end < limit*3/4
}
