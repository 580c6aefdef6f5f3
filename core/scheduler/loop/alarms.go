package loop

import (
	"strings"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
)

// watchdogTopic is the event topic for stuck and slow tasks.
const watchdogTopic = "watchdog"

// reportAlarm records an event that explains the state of a stuck or slow task. Stuck
// tasks are also logged as warnings.
func (l *Loop) reportAlarm(a *state.Alarm) {
	key := a.Task.Key.Short()
	on := a.Task.ProcessingOn
	action := "slow-task"
	if a.Stuck {
		action = "stuck-task"
		l.log.Warn("task is not making progress", "key", key, "state", a.Task.State, "worker", on,
			"since", a.Since.UTC().Format("15:04:05"), "reason", a.Reason, "story", storyText(a.Story))
	} else {
		l.log.Info("task is running unusually long", "key", key, "worker", on, "reason", a.Reason)
	}

	l.RecordFields(watchdogTopic, message.OrderedMap{
		{"action", action}, {"key", key}, {"state", a.Task.State.String()}, {"worker", on},
		{"reason", a.Reason}, {"explain", strings.Join(a.Explain, "\n")}, {"story", storyText(a.Story)},
	})
}

// storyText formats transitions on a single line.
func storyText(story []state.Transition) string {
	parts := make([]string, len(story))
	for i, t := range story {
		parts[i] = t.Time.UTC().Format("15:04:05.000") + " " + t.From.String() + ">" + t.To.String() + " by " + t.Stimulus
	}
	return strings.Join(parts, "; ")
}

const (
	// MachineDefect is the log message for invariant violations.
	MachineDefect = "inconsistent scheduler state"

	// transitionsTopic is Dask's event topic for failed transitions.
	transitionsTopic = "transitions"
)

// reportDefect logs a state machine invariant violation and records it as an event.
// Failed transitions use the same event as Dask. The scheduler keeps running.
func (l *Loop) reportDefect(d *state.Defect) {
	l.log.Error(MachineDefect, "problem", d.String(), "stimulus", d.Stimulus, "story", storyText(d.Story))
	event := message.OrderedMap{
		{"action", "scheduler-invariant-failed"}, {"problem", d.What}, {"stimulus_id", d.Stimulus},
		{"transition_log", StoryRows(d.Story)},
	}
	if d.Key != "" {
		event = append(event, message.Entry{"key", d.Key})
	}
	if d.IsTransition() {
		event[0].Value = "scheduler-transition-failed"
		event = append(event, message.Entry{"start", d.From.String()}, message.Entry{"finish", d.To.String()})
	}
	l.RecordFields(transitionsTopic, event)
}

// StoryRows returns transitions in Dask's format: key, start state, finish state,
// recommendations, stimulus, time.
func StoryRows(story []state.Transition) []any {
	rows := make([]any, len(story))
	for i, t := range story {
		rows[i] = []any{t.Key, t.From.String(), t.To.String(), []any{}, t.Stimulus, message.UnixSeconds(t.Time)}
	}
	return rows
}
