package history

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/status"
)

const (
	// Others is the name below which kinds and workers are summed up for which there is no room.
	Others = "(others)"
	// Colours is the number of colours that kinds of tasks have.
	Colours = 8
	// maxKinds is how many kinds have sums of their own. Then the half that has not run for the longest time joins Others.
	maxKinds = 2000
	// colourSeconds is the time in which kinds.used decays to about a third.
	colourSeconds = 15 * 60
)

// kinds has the sums since the start, without the open minute.
type kinds struct {
	byName map[string]*kind
	used   [Colours]float64 // compute seconds of the kinds with each colour; they decay, so that recent runs count most
	aged   float64          // when the decay was last applied
}

type kind struct {
	name   string
	colour int
	runs   status.Runs
	last   float64 // when it last ran, to a minute
}

// Running notes that a task of a kind has begun, so that the kind has its colour before the task ends.
func (h *History) Running(now time.Time, name string) { h.kindOf(name, seconds(now)) }

func (h *History) kindOf(name string, now float64) *kind {
	k := h.kinds.byName[name]
	if k == nil {
		k = &kind{name: name, colour: h.kinds.takeColour(now)}
		h.kinds.byName[name] = k
		h.changes++
	}
	k.last = now
	return k
}

// takeColour returns the colour that takes the least room in charts. With many kinds, the large ones then stay apart.
func (ks *kinds) takeColour(now float64) int {
	const newKind = 1e-3 // seconds, so that the next one gets another colour
	ks.age(now)
	colour := slices.Index(ks.used[:], slices.Min(ks.used[:]))
	ks.used[colour] += newKind
	return colour
}

func (ks *kinds) age(now float64) {
	factor := math.Exp(min(ks.aged-now, 0) / colourSeconds)
	for i := range ks.used {
		ks.used[i] *= factor
	}
	ks.aged = now
}

// Colour returns the number of a kind's colour, which does not change; -1 while none of its tasks has begun.
func (h *History) Colour(name string) int {
	if k := h.kinds.byName[name]; k != nil && name != Others {
		return k.colour
	}
	return -1
}

// trim returns the kinds that it has removed.
func (ks *kinds) trim() (removed map[string]bool) {
	if len(ks.byName) <= maxKinds {
		return nil
	}
	others := cmp.Or(ks.byName[Others], &kind{name: Others})
	delete(ks.byName, Others)
	oldest := slices.SortedFunc(maps.Values(ks.byName), func(a, b *kind) int { return cmp.Or(cmp.Compare(a.last, b.last), cmp.Compare(a.name, b.name)) })
	removed = map[string]bool{}
	for _, k := range oldest[:len(oldest)-maxKinds/2] {
		others.runs.Add(&k.runs)
		removed[k.name] = true
		delete(ks.byName, k.name)
	}
	ks.byName[Others] = others
	return removed
}

// Totals returns the runs of each kind since the start.
func (h *History) Totals() map[string]status.Runs {
	totals := make(map[string]status.Runs, len(h.kinds.byName))
	for name, k := range h.kinds.byName {
		totals[name] = k.runs
	}
	for _, c := range h.minutes.open.cells {
		addTo(totals, c.Kind, &c.Runs)
	}
	return totals
}

func addTo[K comparable](sums map[K]status.Runs, key K, r *status.Runs) {
	sum := sums[key]
	sum.Add(r)
	sums[key] = sum
}

// longestFirst sorts sums by their compute time.
func longestFirst(sums map[string]status.Runs) []status.NamedRuns {
	sorted := make([]status.NamedRuns, 0, len(sums))
	for name, runs := range sums {
		sorted = append(sorted, status.NamedRuns{Name: name, Runs: runs})
	}
	slices.SortFunc(sorted, func(a, b status.NamedRuns) int {
		return cmp.Or(cmp.Compare(b.Runs.ComputeSeconds, a.Runs.ComputeSeconds), cmp.Compare(a.Name, b.Name))
	})
	return sorted
}
