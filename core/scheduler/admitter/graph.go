package admitter

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/wire"
)

// AdmitGraph returns the tasks as the plugins have changed them. It does not modify defs, which an
// in-process client may send again.
func (p *Peer) AdmitGraph(ctx context.Context, claimed admission.Claimed, parent *admission.Parent, defs []wire.TaskDef) ([]wire.TaskDef, error) {
	s := summarize(defs, true)
	if len(s.groups) > admission.MaxGroups { // as when an annotation gives each task its own priority
		s = summarize(defs, false)
	}

	var all Outcome
	for groups := range slices.Chunk(s.groups, admission.MaxGroups) {
		r := &admission.Request{Kind: admission.Graph, Operation: "update-graph", Groups: groups, Count: len(defs)}
		r.Sender.Claimed = claimed
		r.Parent = parent

		outcome, err := p.Admit(ctx, r)
		if err != nil {
			return nil, err
		}
		all.Groups = append(all.Groups, outcome.Groups...)
		all.Notes = append(all.Notes, outcome.Notes...)
	}

	if !slices.ContainsFunc(all.Notes, func(note string) bool { return note != "" }) {
		return defs, nil
	}
	return s.apply(defs, all), nil
}

// summary divides the tasks of a graph into groups.
type summary struct {
	groups  []*admission.Group // in the order of their first tasks
	groupOf []int32            // the index of each task's group
}

func summarize(defs []wire.TaskDef, byPriority bool) *summary {
	s := &summary{groupOf: make([]int32, len(defs))}
	indexes := map[string]int32{} // by signature
	previousPrefix := ""

	for i := range defs {
		d := &defs[i]
		prefix := d.Key.Prefix()

		// Most tasks are like the one before, which is much cheaper to find out than a signature.
		if i > 0 && prefix == previousPrefix && isAlike(d, &defs[i-1]) {
			s.groupOf[i] = s.groupOf[i-1]
		} else {
			s.groupOf[i] = s.find(indexes, groupOf(d, prefix), byPriority)
		}

		s.groups[s.groupOf[i]].Count++
		previousPrefix = prefix
	}
	return s
}

// find returns the index of the group that is like g, and adds g if there is none.
func (s *summary) find(indexes map[string]int32, g *admission.Group, byPriority bool) int32 {
	signature := signatureOf(g, byPriority)
	i, exists := indexes[signature]
	if !exists {
		i = int32(len(s.groups))
		indexes[signature] = i
		s.groups = append(s.groups, g)
	}

	s.groups[i].Priority = max(s.groups[i].Priority, g.Priority)
	return i
}

func isAlike(a, b *wire.TaskDef) bool {
	return a.Runtime == b.Runtime && a.Actor == b.Actor && a.Priority == b.Priority && a.Retries == b.Retries &&
		a.Timeout == b.Timeout && a.AllowOther == b.AllowOther && slices.Equal(a.Workers, b.Workers) &&
		slices.Equal(a.Steps, b.Steps) && maps.Equal(a.Resources, b.Resources) && bytes.Equal(a.Annotations.Raw, b.Annotations.Raw) &&
		a.Annotations.Ref == nil && b.Annotations.Ref == nil
}

func groupOf(d *wire.TaskDef, prefix string) *admission.Group {
	g := &admission.Group{Prefix: prefix, Runtime: cmp.Or(d.Runtime, runtimes.Python), Actor: d.Actor}
	g.Steps = stepsOf(d, prefix)
	g.Annotations = annotationsOf(d.Annotations)
	g.Resources = d.Resources
	g.Workers = d.Workers
	g.AllowOtherWorkers = d.AllowOther
	g.Retries = d.Retries
	g.Priority = priorityOf(d)

	if d.Timeout > 0 { // a limit must not wrap around or round down to none
		g.TimeLimit = max(time.Duration(min(d.Timeout, maxSeconds)*float64(time.Second)), 1)
	}
	return g
}

func stepsOf(d *wire.TaskDef, prefix string) []string {
	steps := []string{prefix}
	for _, name := range d.Steps {
		steps = append(steps, wire.StrKey(name).Prefix())
	}

	slices.Sort(steps)
	return slices.Compact(steps)
}

// maxSeconds is a time limit that a time.Duration can hold.
const maxSeconds = 1 << 33

// priorityOf returns the priority that the scheduler would give a task.
func priorityOf(d *wire.TaskDef) float64 {
	if math.IsNaN(d.Priority) {
		return 0
	}
	return d.Priority
}

// signatureOf returns a string that is equal for the groups that can be merged.
func signatureOf(g *admission.Group, byPriority bool) string {
	priority := 0.0
	if byPriority {
		priority = g.Priority
	}

	annotations, _ := json.Marshal(g.Annotations) // annotationsOf has checked them
	return fmt.Sprintf("%q %q %q %t %v %#v %q %t %d %d %s",
		g.Prefix, g.Steps, g.Runtime, g.Actor, priority, g.Resources, g.Workers, g.AllowOtherWorkers, g.Retries, g.TimeLimit, annotations)
}

// apply returns a copy of defs with the settings of the outcome's groups.
func (s *summary) apply(defs []wire.TaskDef, outcome Outcome) []wire.TaskDef {
	defs = slices.Clone(defs)
	notes := make([]wire.Opaque, len(s.groups)) // the annotations of the tasks that had none

	for i := range defs {
		d, index := &defs[i], s.groupOf[i]
		if outcome.Notes[index] == "" {
			continue
		}

		before, after := s.groups[index], outcome.Groups[index]
		d.Priority = changedPriority(priorityOf(d), before.Priority, after.Priority)
		d.Resources = after.Resources
		d.Workers = after.Workers
		d.AllowOther = after.AllowOtherWorkers
		d.Retries = after.Retries
		if after.TimeLimit != before.TimeLimit {
			d.Timeout = after.TimeLimit.Seconds()
		}

		if !d.Annotations.IsNil() {
			d.Annotations = state.WithAdmissionNote(d.Annotations, outcome.Notes[index])
			continue
		}
		if notes[index].IsNil() {
			notes[index] = state.WithAdmissionNote(wire.Opaque{}, outcome.Notes[index])
		}
		d.Annotations = notes[index]
	}
	return defs
}

// changedPriority returns a task's priority after its group's has changed; see admission.Settings.
func changedPriority(own, before, after float64) float64 {
	if after <= before {
		return min(own, after)
	}
	return after - (before - own)
}
