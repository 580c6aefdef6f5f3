package failure

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// maxText is the maximum number of bytes that a Task keeps per string. Longer
	// strings have their middle elided.
	maxText = 32 << 10

	// maxDependents is the maximum number of failed dependents recorded per task.
	maxDependents = 10

	// maxDependentKey is the maximum key length of a recorded dependent. Dependents with
	// longer keys are skipped.
	maxDependentKey = 1 << 10

	// maxSummary is the maximum length of a one-line error summary.
	maxSummary = 300
)

// Task is the record of a task that failed directly. It is kept even after the task is
// retried or forgotten.
type Task struct {
	Key           wire.Key
	At            time.Time
	Client        string   // client that submitted the task or one of its dependents
	ErredOn       []string // worker addresses
	ExceptionText string
	TracebackText string
	IsExpected    bool // its program has registered the error

	// Dependents holds the first few wanted tasks that failed because of this one.
	Dependents []wire.Key

	// Deaths holds the worker deaths blamed on the task.
	Deaths []*Death
}

// NewTask returns the record of a task that failed with cause c.
func NewTask(c *Cause, now time.Time, client string, erredOn []string) *Task {
	return &Task{
		Key:           c.Key,
		At:            now,
		Client:        client,
		ErredOn:       slices.Clone(erredOn),
		ExceptionText: textutil.Shorten(c.ExceptionText, maxText),
		TracebackText: textutil.Shorten(c.TracebackText, maxText),
		IsExpected:    knownerrors.IsExpected(c.KnownErrors),
		Deaths:        c.Deaths,
	}
}

// Clone returns a snapshot of t that is unaffected by later updates.
func (t *Task) Clone() *Task {
	c := *t
	c.Dependents = slices.Clone(t.Dependents)
	c.Deaths = make([]*Death, len(t.Deaths))
	for i, d := range t.Deaths {
		death := *d
		c.Deaths[i] = &death
	}
	return &c
}

// AddDependent records a task that failed because of t.
func (t *Task) AddDependent(k wire.Key) {
	if len(t.Dependents) < maxDependents && len(k) <= maxDependentKey {
		t.Dependents = append(t.Dependents, k)
	}
}

// Workers returns the addresses of the workers on which the task failed or that died
// while running it.
func (t *Task) Workers() []string {
	workers := slices.Clone(t.ErredOn)
	for _, d := range t.Deaths {
		if !slices.Contains(workers, d.Address) {
			workers = append(workers, d.Address)
		}
	}
	return workers
}

// Text returns the error message, including the latest details of each worker death.
func (t *Task) Text() string {
	return textutil.Shorten(describeFailure(t.ExceptionText, t.Deaths), maxText)
}

// Summary returns the first line of the error, truncated if necessary.
func (t *Task) Summary() string { return cmp.Or(oneLine(t.ExceptionText), "no error message") }

// Name returns the key as a single line, truncated if necessary.
func (t *Task) Name() string {
	line, _, _ := strings.Cut(strings.TrimSpace(t.Key.Short()), "\n")
	return line
}

// oneLine returns the first line of text, truncated to maxSummary bytes.
func oneLine(text string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	if len(line) > maxSummary {
		line = truncate(line, maxSummary) + "…"
	}
	return line
}

// Size returns the total size in bytes of the immutable fields that can be large.
func (t *Task) Size() int {
	return len(t.Key) + len(t.Client) + len(t.ExceptionText) + len(t.TracebackText)
}

// truncate returns a prefix of text that is at most n bytes long and does not split a rune.
func truncate(text string, n int) string {
	for n > 0 && !utf8.RuneStart(text[n]) {
		n--
	}
	return strings.Clone(text[:n])
}
