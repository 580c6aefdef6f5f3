package state

import "github.com/gdask/gdask/sdk/wire"

// A Transition is a change in a task's state.
type Transition struct {
	Key      wire.Key
	Stimulus string // stimulus ID or name of the event that caused it
	At       int64  // Unix nanoseconds; see [Machine.SetNow]
	From, To State
}

// DefaultLogLength is the default value of Config.LogLength.
const DefaultLogLength = 1000

// SetNow sets the time of subsequent events, in Unix nanoseconds. It is used for
// Transition.At, and to expire estimates of what tasks need.
func (m *Machine) SetNow(now int64) { m.now = now }

// setState changes a task's state and logs the transition.
func (m *Machine) setState(t *Task, s State) {
	if t.State == s {
		return
	}

	entry := m.log.Next()
	entry.Key = t.Key
	entry.Stimulus = m.stimulus
	entry.At = m.now
	entry.From = t.State
	entry.To = s

	t.State = s
}

// TransitionsSince returns the retained transitions after the first n, oldest first, and
// the total number of transitions so far.
func (m *Machine) TransitionsSince(n uint64) (ts []Transition, total uint64) {
	return m.log.Since(n), m.log.Total()
}

// Story returns the transitions that match the given keys, event names or stimulus IDs,
// oldest first. With no arguments, it returns all retained transitions.
func (m *Machine) Story(keysOrStimuli ...wire.Key) (story []Transition) {
	keys := make(map[wire.Key]bool, len(keysOrStimuli))
	stimuli := make(map[string]bool, len(keysOrStimuli))
	for _, k := range keysOrStimuli {
		keys[k] = true
		if s, ok := k.Str(); ok {
			stimuli[s] = true
		}
	}

	for t := range m.log.All() {
		if len(keysOrStimuli) == 0 || keys[t.Key] || stimuli[t.Stimulus] {
			story = append(story, t)
		}
	}
	return story
}
