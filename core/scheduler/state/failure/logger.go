package failure

import (
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/retry"
)

const (
	// initialLogInterval is the initial interval between messages about failures of the same
	// kind. The interval doubles with each message, up to maxLogInterval.
	initialLogInterval = 2 * time.Second
	maxLogInterval     = 10 * time.Minute

	// maxKinds is the maximum number of failure kinds that are logged separately, and
	// maxCauses is the maximum per function.
	maxKinds  = 50
	maxCauses = 3
)

// Logger rate-limits log messages about failed tasks. The first failure of each kind is
// logged immediately, and later ones are summarized periodically. It never reads the
// clock.
type Logger struct{ kinds []*logCounter }

// Message describes one failed task, or several failures of the same kind.
type Message struct {
	Task   *Task         // most recent failure
	Count  int           // number of failures since the previous message
	Since  time.Duration // time since the previous message; 0 for the first
	Others bool          // the failures span different functions and clients
}

// Kind identifies a class of equivalent failures.
type Kind struct {
	Function string // task prefix
	Client   string
	Cause    string // error summary with digits removed
}

// Kind returns the class of failures that t belongs to.
func (t *Task) Kind() Kind { return Kind{t.Key.Prefix(), t.Client, withoutNumbers(t.Summary())} }

// logBackoff is the interval between messages about failures of the same kind.
var logBackoff = retry.Policy{Initial: initialLogInterval, Max: maxLogInterval}

// logCounter counts the failures of one Kind. Failures over the limits are counted under a Kind
// with no cause, or under the zero Kind.
type logCounter struct {
	Kind
	isExpected bool // such failures are logged at a lower level, so they never share a counter with others

	latest   *Task
	count    int // failures since the last message
	loggedAt time.Time
	logged   int // messages so far
}

// Add records a failure. It returns the message to log now, or nil if the failure will be
// included in a later summary.
func (l *Logger) Add(t *Task) *Message {
	k := l.counterFor(t)
	k.latest = t
	k.count++
	if k.logged > 0 {
		return nil
	}
	return k.message(t.At)
}

// Due returns the summary messages that are due at time now.
func (l *Logger) Due(now time.Time) (due []*Message) {
	kept := l.kinds[:0]
	for _, k := range l.kinds {
		switch {
		case now.Sub(k.loggedAt) < logBackoff.Delay(k.logged-1):
		case k.count == 0:
			continue // the next failure is logged immediately
		default:
			due = append(due, k.message(now))
		}
		kept = append(kept, k)
	}

	clear(l.kinds[len(kept):])
	l.kinds = kept
	return due
}

// Flush returns messages for all failures that have not been logged yet.
func (l *Logger) Flush(now time.Time) (rest []*Message) {
	for _, k := range l.kinds {
		if k.count > 0 {
			rest = append(rest, k.message(now))
		}
	}
	l.kinds = nil
	return rest
}

// counterFor returns the counter for a failure. It falls back to a per-function counter if
// the function has too many distinct causes, and to a global counter if there are too
// many kinds.
func (l *Logger) counterFor(t *Task) *logCounter {
	want := t.Kind()
	causes := 0
	total := 0
	for _, k := range l.kinds {
		if k.isExpected != t.IsExpected {
			continue
		}
		if k.Kind == want {
			return k
		}

		total++
		if k.Function == want.Function && k.Client == want.Client {
			causes++
		}
	}

	if causes >= maxCauses {
		want.Cause = ""
	}
	if total >= maxKinds {
		want = Kind{}
	}

	for _, k := range l.kinds {
		if k.Kind == want && k.isExpected == t.IsExpected {
			return k
		}
	}

	added := &logCounter{Kind: want, isExpected: t.IsExpected}
	l.kinds = append(l.kinds, added)
	return added
}

func (k *logCounter) message(now time.Time) *Message {
	m := &Message{Task: k.latest, Count: k.count, Others: k.Kind == Kind{}}
	if k.logged > 0 {
		m.Since = now.Sub(k.loggedAt)
	}

	k.latest = nil
	k.count = 0
	k.loggedAt = now
	k.logged++
	return m
}

// withoutNumbers strips digits, so that messages such as "bad input 7" and "bad input 8"
// compare equal.
func withoutNumbers(text string) string {
	return strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, text)
}
