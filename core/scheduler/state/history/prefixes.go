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

	// Colors is the number of colors available for task prefixes. The first SafeColors
	// of them are colorblind-safe.
	Colors = 16

	// SafeColors is the number of leading palette colors that are colorblind-safe.
	SafeColors = 8

	// MaxPrefixes is the maximum number of task prefixes with separate totals. When it is
	// reached, the least recently run half is merged into Others.
	MaxPrefixes = 2000

	// colorSeconds is the time constant of the exponential decay of kinds.used.
	colorSeconds = 15 * 60

	// freeColorSeconds is how long a color must be unused to count as free.
	freeColorSeconds = 60
)

// prefixes holds the cumulative totals per task prefix, excluding the open minute.
type prefixes struct {
	byName map[string]*prefix
	used   [Colors]float64 // compute seconds per color, decayed so that recent runs count most
	users  [Colors]int     // prefixes that took each color since it was last free
	ran    [Colors]float64 // when each color was last used
	aged   float64         // when the decay was last applied
}

type prefix struct {
	name  string
	color int
	runs  status.Runs
	last  float64 // time of the last run, accurate to a minute
	entry
}

// Running records that a task with the given prefix has started, so that the prefix is
// assigned a color before the task finishes.
func (h *History) Running(now time.Time, name string) {
	if len(h.prefixes.byName) >= MaxPrefixes && h.prefixes.byName[name] == nil {
		h.evictPrefixes()
	}
	h.getOrAddPrefix(name, seconds(now))
}

// evictPrefixes merges the least recently run prefixes into Others, everywhere.
func (h *History) evictPrefixes() {
	h.Cut()
	gone := h.prefixes.trim(&h.journal)
	h.minutes.mergePrefixes(gone, &h.journal)
}

func (h *History) getOrAddPrefix(name string, now float64) *prefix {
	k := h.prefixes.byName[name]
	if k == nil {
		k = &prefix{name: name, color: h.prefixes.assignColor(now)}
		h.prefixes.byName[name] = k
		h.changes++
	}

	k.last = now
	h.prefixes.ran[k.color] = max(now, h.prefixes.ran[k.color])
	return k
}

// assignColor returns the color that has been free the longest, preferring a safe one. If
// none is free, prefixes share colors evenly, except one with most of the compute time.
func (ks *prefixes) assignColor(now float64) int {
	ks.age(now)
	for _, ran := range [][]float64{ks.ran[:SafeColors], ks.ran[:]} {
		if color := slices.Index(ran, slices.Min(ran)); now-ran[color] > freeColorSeconds {
			ks.users[color] = 1
			return color
		}
	}

	total := 0.0
	for _, used := range ks.used {
		total += used
	}

	color := slices.Index(ks.used[:], slices.Min(ks.used[:]))
	for c, used := range ks.used {
		if used <= total/2 && cmp.Or(cmp.Compare(ks.users[c], ks.users[color]), cmp.Compare(used, ks.used[color])) < 0 {
			color = c
		}
	}

	ks.users[color]++
	return color
}

func (ks *prefixes) age(now float64) {
	factor := math.Exp(min(ks.aged-now, 0) / colorSeconds)
	for i := range ks.used {
		ks.used[i] *= factor
	}
	ks.aged = now
}

// Color returns the color index of a task prefix, or -1 if none of its tasks has
// started. The index never changes once assigned.
func (h *History) Color(name string) int {
	if k := h.prefixes.byName[name]; k != nil && name != Others {
		return k.color
	}
	return -1
}

// trim merges old prefixes into Others, and returns the ones it removed.
func (ks *prefixes) trim(j *journal) (removed map[string]bool) {
	others := cmp.Or(ks.byName[Others], &prefix{name: Others})
	delete(ks.byName, Others)
	oldest := slices.SortedFunc(maps.Values(ks.byName), func(a, b *prefix) int {
		return cmp.Or(cmp.Compare(a.last, b.last), cmp.Compare(a.name, b.name))
	})

	removed = map[string]bool{}

	for _, k := range oldest[:len(oldest)-MaxPrefixes/2] {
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
	totals := make(map[string]status.Runs, len(h.prefixes.byName))
	for name, k := range h.prefixes.byName {
		totals[name] = k.runs
	}

	for _, c := range h.minutes.open.cells {
		addTo(totals, c.Prefix, &c.Runs)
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
