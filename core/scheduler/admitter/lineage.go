package admitter

import (
	"encoding/json"
	"maps"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/admission"
)

// lineage is what the tasks of a graph or batch pass on to the graphs that they submit. The state machine and the
// journal keep it as JSON, so its field names must not change.
type lineage struct {
	Sender      *admission.Sender `json:"sender,omitempty"`      // of their first ancestor, or else their own
	Annotations map[string]any    `json:"annotations,omitempty"` // of their ancestors
}

// Lineage returns what to record with the tasks that the peer submits. parent may be nil.
func (p *Peer) Lineage(claimed admission.Claimed, parent *admission.Parent) string {
	l := lineage{Sender: &admission.Sender{Authenticated: p.authenticated, Claimed: claimed}}
	if parent != nil {
		l = lineage{Sender: parent.Sender, Annotations: parent.Annotations}
	}

	text, _ := json.Marshal(l) // annotationsOf has checked the annotations
	return string(text)
}

// ParentOf describes a task that submits a graph.
func ParentOf(t state.ParentTask) *admission.Parent {
	l := lineage{Annotations: map[string]any{}}
	_ = json.Unmarshal([]byte(t.Lineage), &l) // a task that was submitted without plugins has none

	maps.Copy(l.Annotations, annotationsOf(t.Annotations))
	delete(l.Annotations, state.AdmissionAnnotation)
	return &admission.Parent{Sender: l.Sender, Annotations: l.Annotations}
}
