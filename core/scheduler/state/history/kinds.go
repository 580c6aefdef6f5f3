package history

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// Others is the name of the overflow bucket for task prefixes and workers that exceed
	// the limits.
	Others = "(others)"

	// Colours is the number of colors available for task prefixes. The first SafeColours
	// of them are colorblind-safe.
	Colours = 16

	// SafeColours is the number of leading palette colors that are colorblind-safe.
	SafeColours = 8

	// MaxKinds is the maximum number of task prefixes with separate totals. When it is
	// reached, the least recently run half is merged into Others.
	MaxKinds = 2000

	// colourSeconds is the time constant of the exponential decay of kinds.used.
	colourSeconds = 15 * 60

	// freeColourSeconds is how long a color must be unused to count as free.
	freeColourSeconds = 60
)

// kinds holds the cumulative totals per task prefix, excluding the open minute.
type kinds struct {
	byName map[string]*kind
	used   [Colours]float64 // compute seconds per color, decayed so that recent runs count most
	users  [Colours]int     // prefixes that took each color since it was last free
	ran    [Colours]float64 // when each color was last used
	aged   float64          // when the decay was last applied
}

type kind struct {
	name   string
	colour int
	runs   status.Runs
	last   float64 // time of the last run, accurate to a minute
	entry
}

// Running records that a task with the given prefix has started, so that the prefix is
// assigned a color before the task finishes.
func (h *History) Running(now time.Time, name string) {
	if len(h.kinds.byName) >= MaxKinds && h.kinds.byName[name] == nil {
		h.makeRoomForKind()
	}
	h.kindOf(name, seconds(now))
}

// makeRoomForKind merges the least recently run prefixes into Others, everywhere.
func (h *History) makeRoomForKind() {
	h.Cut()
	gone := h.kinds.trim(&h.journal)
	h.minutes.mergeKinds(gone, &h.journal)
}

func (h *History) kindOf(name string, now float64) *kind {
	k := h.kinds.byName[name]
	if k == nil {
		k = &kind{name: name, colour: h.kinds.takeColour(now)}
		h.kinds.byName[name] = k
		h.changes++
	}

	k.last = now
	h.kinds.ran[k.colour] = max(now, h.kinds.ran[k.colour])
	return k
}

// takeColour returns the color that has been free the longest, preferring a safe one. If
// none is free, prefixes share colors evenly, except one with most of the compute time.
func (ks *kinds) takeColour(now float64) int {
	ks.age(now)
	for _, ran := range [][]float64{ks.ran[:SafeColours], ks.ran[:]} {
		if colour := slices.Index(ran, slices.Min(ran)); now-ran[colour] > freeColourSeconds {
			ks.users[colour] = 1
			return colour
		}
	}

	total := 0.0
	for _, used := range ks.used {
		total += used
	}

	colour := slices.Index(ks.used[:], slices.Min(ks.used[:]))
	for c, used := range ks.used {
		if used <= total/2 && cmp.Or(cmp.Compare(ks.users[c], ks.users[colour]), cmp.Compare(used, ks.used[colour])) < 0 {
			colour = c
		}
	}

	ks.users[colour]++
	return colour
}

func (ks *kinds) age(now float64) {
	factor := math.Exp(min(ks.aged-now, 0) / colourSeconds)
	for i := range ks.used {
		ks.used[i] *= factor
	}
	ks.aged = now
}

// Colour returns the color index of a task prefix, or -1 if none of its tasks has
// started. The index never changes once assigned.
func (h *History) Colour(name string) int {
	if k := h.kinds.byName[name]; k != nil && name != Others {
		return k.colour
	}
	return -1
}

// trim merges old prefixes into Others, and returns the ones it removed.
func (ks *kinds) trim(j *journal) (removed map[string]bool) {
	others := cmp.Or(ks.byName[Others], &kind{name: Others})
	delete(ks.byName, Others)
	oldest := slices.SortedFunc(maps.Values(ks.byName), func(a, b *kind) int {
		return cmp.Or(cmp.Compare(a.last, b.last), cmp.Compare(a.name, b.name))
	})

	removed = map[string]bool{}

	for _, k := range oldest[:len(oldest)-MaxKinds/2] {
		others.runs.Add(&k.runs)
		removed[k.name] = true
		delete(ks.byName, k.name)
		if k.saved {
			j.add(record.PrefixTotals.Delete(k.name))
		}
	}

	others.current = false
	ks.byName[Others] = others
	return removed
}

// Totals returns the cumulative run statistics per task prefix.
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

// longestFirst sorts totals by descending compute time.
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
