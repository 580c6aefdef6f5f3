package loop

import (
	"cmp"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
)

// logFailure logs task failures at a level that is visible by default, unless their program
// expects them. It does nothing if m is nil.
func (l *Loop) logFailure(m *failure.Message) {
	if m == nil {
		return
	}

	level := hclog.Warn
	if len(m.Task.Deaths) > 0 {
		level = hclog.Error
	} else if m.Task.IsExpected {
		level = hclog.Info
	}

	client := cmp.Or(m.Task.Client, "unknown")
	workers := cmp.Or(strings.Join(m.Task.Workers(), ", "), "none")
	if m.Count == 1 && m.Since == 0 {
		l.log.Log(level, "task failed", "key", m.Task.Name(), "client", client, "worker", workers,
			"error", m.Task.Summary())
		return
	}

	message := "more tasks failed"
	fields := []any{"count", m.Count, "within", m.Since.Round(time.Millisecond)}
	if m.Others {
		message = "more tasks failed in multiple functions"
	} else {
		fields = append(fields, "function", history.PrefixName(m.Task.Key.Prefix()))
	}

	l.log.Log(level, message, append(fields, "latest key", m.Task.Name(), "client", client,
		"worker", workers, "error", m.Task.Summary())...)
}

// logDueFailures logs the number of failures for each task prefix since its last log message.
func (l *Loop) logDueFailures() {
	for _, m := range l.failures.Due(l.session.Now()) {
		l.logFailure(m)
	}
}

// logRemainingFailures flushes the failures that have not been logged yet.
func (l *Loop) logRemainingFailures() {
	for _, m := range l.failures.Flush(time.Now()) {
		l.logFailure(m)
	}
}
