package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// Admission plugins decide before a graph reaches the machine; see package admitter. The machine only reports
// their rejections to clients, and explains what they have done.

// AdmissionAnnotation says what admission plugins have changed in a task. As an annotation, it is journaled with the task.
const AdmissionAnnotation = "gdask_admission"

// WithAdmissionNote returns a task's annotations, which may be nil, with a note for [Machine.Explain].
func WithAdmissionNote(annotations wire.Opaque, note string) wire.Opaque {
	n, entries, err := msgp.ReadMapHeaderBytes(annotations.Raw)
	if err != nil && !annotations.IsNil() {
		return annotations
	}
	if err != nil {
		entries = nil
	}

	raw := msgp.AppendString(msgp.AppendMapHeader(nil, n+1), AdmissionAnnotation)
	annotations.Raw = append(msgp.AppendString(raw, note), entries...)
	return annotations
}

// RejectGraph reports that an admission plugin has rejected a graph. None of its tasks is created.
type RejectGraph struct {
	Client     string
	Keys       []wire.Key // that the client wants
	Prefixes   []string   // of some of its tasks
	Generation int64      // as in UpdateGraph
	Error      *wire.AdmissionError
}

// rejectedGraph is a recent RejectGraph. It outlasts the client's futures, so that it can still be explained.
type rejectedGraph struct {
	at       time.Time
	prefixes []string
	err      *wire.AdmissionError
}

const maxRejectedGraphs = 100

func (e RejectGraph) apply(m *Machine) {
	c := m.getOrAddClient(e.Client)
	c.unreportedGeneration = max(e.Generation, c.unreportedGeneration)

	// A key that the client wants already has an admitted task, whose futures must not fail.
	var admitted []wire.Key
	for _, k := range e.Keys {
		if t := m.tasks.Get(k); t != nil && t.whoWants.find(c) != nil {
			admitted = append(admitted, k)
			continue
		}

		c.addRejection(k, rejection{origin: k, admission: e.Error})
		m.reportRejection(c, k)
	}
	ClientDesiresKeys{Client: e.Client, Keys: admitted}.apply(m)
	m.rememberRejection(e.Prefixes, e.Error)
}

// RejectBatch reports that an admission plugin has rejected a batch, so that its names can be explained.
type RejectBatch struct {
	Names []string
	Error *wire.AdmissionError
}

func (e RejectBatch) apply(m *Machine) { m.rememberRejection(e.Names, e.Error) }

func (m *Machine) rememberRejection(prefixes []string, err *wire.AdmissionError) {
	recent := &m.clients.rejectedGraphs
	*recent = append((*recent)[max(len(*recent)+1-maxRejectedGraphs, 0):], rejectedGraph{m.event.wall, prefixes, err})
}

// NotAdmitted returns why a key that a client wants has no task, and the key that was rejected: k or a dependency.
// The error is nil unless the reason is an admission plugin.
func (m *Machine) NotAdmitted(k wire.Key) (origin wire.Key, err *wire.AdmissionError) {
	if m.tasks.Get(k) != nil {
		return "", nil
	}

	first := "" // so that the result does not depend on the order of the map
	for id, c := range m.clients.byID {
		if why := c.rejections[k]; why.admission != nil && (err == nil || id < first) {
			first = id
			origin, err = why.origin, why.admission
		}
	}
	return origin, err
}

// admittedOutputs returns the output tasks of a shuffle that admission plugins have changed, one for each set of restrictions.
// Dask fuses the next calls into these tasks, which run wherever their partitions are sent.
func admittedOutputs(barrier *task) (outputs []*task) {
	seen := map[*restrictions]bool{}
	for _, e := range barrier.dependents {
		t := e.task
		if t.rare == nil || t.restrictions == nil || t.restrictions.isUnrestricted() || seen[t.restrictions] {
			continue
		}

		if _, isChanged := t.rare.annotations.Field(AdmissionAnnotation); isChanged {
			seen[t.restrictions] = true
			outputs = append(outputs, t)
		}
	}
	return outputs
}

// admissionNote explains how admission plugins have changed t, if they have.
func (x *explainer) admissionNote(t *task) {
	if t.rare == nil {
		return
	}
	if note, ok := t.rare.annotations.Field(AdmissionAnnotation); ok {
		x.addLine("%v was submitted with other settings: %s", t.key, note.Text())
	}
}

// rejectedKey explains a key that a client wants although it was not admitted, and reports whether k is such a key.
func (x *explainer) rejectedKey(k wire.Key) bool {
	origin, err := x.m.NotAdmitted(k)
	switch {
	case err == nil:
		return false
	case origin == k:
		x.addLine("%v was not admitted: %v", k, err)
	default:
		x.addLine("%v depends on %v, which was not admitted: %v", k, origin, err)
	}
	return true
}

// rejectedGraph explains the latest rejection of a graph with a prefix, and reports whether there was one.
func (x *explainer) rejectedGraph(prefix string) bool {
	for _, g := range slices.Backward(x.m.clients.rejectedGraphs) {
		if slices.Contains(g.prefixes, prefix) {
			x.addLine("a submission of %s was not admitted at %s: %v", prefix, g.at.UTC().Format(time.RFC3339), g.err)
			return true
		}
	}
	return false
}

// timeLimitOn returns the time limit to send with t. Dask's workers have none, and exit if a message has an unknown field.
func (p *placement) timeLimitOn(w *worker, t *task) float64 {
	if t.rare.timeout == 0 || !w.isDaskWorker() {
		return t.rare.timeout
	}

	if !w.warnedOfLimit {
		w.warnedOfLimit = true
		p.output.Warnings = append(p.output.Warnings, fmt.Sprintf(
			"task %s runs without its time limit of %v s, because %s is a Dask worker; use gdask's workers", t.key, t.rare.timeout, w.address))
	}
	return 0
}
