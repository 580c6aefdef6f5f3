package loop

import (
	"bytes"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/wire"
)

// Computation groups the graphs that Python clients submitted during one continuous busy
// period, as in Dask's Scheduler.computations.
type Computation struct {
	Start       time.Time
	Groups      map[string]struct{} // names of up to history.MaxPrefixes task groups
	Code        []wire.Opaque       // distinct client source locations, pickled
	Annotations []wire.Opaque       // graph-level annotations, pickled
}

const (
	// maxComputations is the number of computations retained. It matches Dask's default.
	maxComputations = 100

	// maxComputationParts limits the distinct source locations, and the distinct
	// annotations, per computation.
	maxComputationParts = 100
)

// recordComputation adds a graph to the current computation, or starts a new one.
func (r *clientReader) recordComputation(m *wire.UpdateGraph, tasks []wire.TaskDef) {
	groups := map[string]struct{}{}
	last := ""
	for i := range tasks {
		if g := tasks[i].Key.Group(); g != last && len(groups) < history.MaxPrefixes {
			last = g
			// A substring would keep the whole message alive.
			groups[strings.Clone(textutil.ShortenName(g, history.MaxName))] = struct{}{}
		}
	}

	code := message.Clone(m.Code)
	annotations := message.Clone(m.Annotations)
	r.do(func() { r.l.addToComputation(groups, code, annotations) })
}

func (l *Loop) addToComputation(groups map[string]struct{}, code, annotations wire.Opaque) {
	if l.computations.Len() == 0 || l.session.CountBusy() == 0 {
		l.computations.Add(&Computation{Start: l.session.Now(), Groups: map[string]struct{}{}})
	}

	c := l.computations.Newest(1)[0]
	for g := range groups {
		if len(c.Groups) < history.MaxPrefixes {
			c.Groups[g] = struct{}{}
		}
	}

	c.Code = addPart(c.Code, code)
	c.Annotations = addPart(c.Annotations, annotations)
}

// addPart appends o to parts unless it is already present.
func addPart(parts []wire.Opaque, o wire.Opaque) []wire.Opaque {
	same := func(p wire.Opaque) bool {
		return bytes.Equal(p.Raw, o.Raw) && slices.EqualFunc(p.Frames, o.Frames, bytes.Equal)
	}
	if o.IsNil() || len(parts) == maxComputationParts || slices.ContainsFunc(parts, same) {
		return parts
	}
	return append(parts, o)
}

// Computations iterates over the recent computations of Python clients, oldest first.
func (l *Loop) Computations() iter.Seq[*Computation] { return l.computations.All() }
