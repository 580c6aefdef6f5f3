package state

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// A cluster names the version that each of its workers runs. The scheduler counts how tasks fare on each version, so
// that the cluster knows which ones are untested, and how often they fail anyway, so that a trial can be fair.

// SetWorkerVersion names the version of the next processes that register under a worker's name.
type SetWorkerVersion struct {
	Name      string
	Version   string // "" for one that needs no test
	IsRunning bool   // the worker has outlived an earlier scheduler, and may have registered already
}

func (e SetWorkerVersion) apply(m *Machine) {
	ix := &m.workers
	var v *versionOutcomes
	if e.Version != "" {
		v = ix.versionNamed(e.Version)
	}

	if ix.versions == nil {
		ix.versions = map[string]*versionOutcomes{}
	}
	ix.versions[e.Name] = v

	if w := ix.byName[e.Name]; w != nil && e.IsRunning {
		w.version = v
	}
}

func (ix *workerIndex) versionNamed(name string) *versionOutcomes {
	for _, v := range ix.versions {
		if v != nil && v.name == name {
			return v
		}
	}
	return &versionOutcomes{name: name, byRuntime: map[string]*RuntimeOutcomes{}}
}

// versionOutcomes says how tasks have fared on a version. It lasts as long as some worker name has the version, even
// if that worker has left. A nil one stands for a version that needs no test.
type versionOutcomes struct {
	name      string
	byRuntime map[string]*RuntimeOutcomes
}

// RuntimeOutcomes says how the tasks of one runtime have fared on a version.
type RuntimeOutcomes struct {
	HasFinished bool
	Failures    int    // until a task finished
	LastError   string // of those
}

func (v *versionOutcomes) of(t *task) *RuntimeOutcomes {
	o := v.byRuntime[t.restrictions.runtime]
	if o == nil {
		o = new(RuntimeOutcomes)
		v.byRuntime[t.restrictions.runtime] = o
	}
	return o
}

func (v *versionOutcomes) hasFinished(t *task) bool { return v == nil || v.of(t).HasFinished }

func (v *versionOutcomes) finished(t *task) {
	if v != nil {
		v.of(t).HasFinished = true
	}
}

func (v *versionOutcomes) failed(t *task, text string) {
	if !v.hasFinished(t) {
		o := v.of(t)
		o.Failures++
		o.LastError = shortError(text)
	}
}

func shortError(text string) string {
	const limit = 500
	return textutil.Shorten(strings.TrimSpace(text), limit)
}

// VersionOutcomes returns the outcomes by version and runtime.
func (m *Machine) VersionOutcomes() map[string]map[string]RuntimeOutcomes {
	all := map[string]map[string]RuntimeOutcomes{}
	for _, v := range m.workers.versions {
		if v == nil || all[v.name] != nil {
			continue
		}

		all[v.name] = map[string]RuntimeOutcomes{}
		for runtime, o := range v.byRuntime {
			all[v.name][runtime] = *o
		}
	}
	return all
}

// UsedRuntimes returns the runtimes of the tasks that this scheduler has had, in alphabetical order.
func (m *Machine) UsedRuntimes() []string { return slices.Sorted(maps.Keys(m.workers.recentRuns)) }

const (
	// maxRecentRuns is the number of runs at which the older half is forgotten.
	maxRecentRuns = 1024

	// implausible is the probability below which so many runs without a failure are not taken for chance.
	implausible = 1e-5

	// significantG is the value that the G-test exceeds by chance once in 1,000 times.
	significantG = 10.83
)

// runCounts counts the runs of tasks, and those among them that failed.
type runCounts struct{ runs, failures int }

// recentRuns counts the latest runs of a runtime's tasks.
type recentRuns struct {
	runCounts
	sinceFailure int // runs
}

func (ix *workerIndex) recentRunsOf(runtime string) *recentRuns {
	if ix.recentRuns == nil {
		ix.recentRuns = map[string]*recentRuns{}
	}
	if ix.recentRuns[runtime] == nil {
		ix.recentRuns[runtime] = new(recentRuns)
	}
	return ix.recentRuns[runtime]
}

func (r *recentRuns) add(failed bool) {
	r.runs++
	r.sinceFailure++
	if failed {
		r.failures++
		r.sinceFailure = 0
	}

	if r.runs == maxRecentRuns {
		r.runs /= 2
		r.failures /= 2
	}
}

// baseline returns the counts to compare canaries with. Failures that have evidently stopped excuse nothing:
// they may have come from a program that was since repaired, or from an earlier version.
func (r *recentRuns) baseline() runCounts {
	earlierRuns := r.runs - r.sinceFailure
	if earlierRuns <= 0 || math.Pow(1-float64(r.failures)/float64(r.runs), float64(r.sinceFailure)) < implausible {
		return runCounts{runs: r.sinceFailure}
	}
	return r.runCounts
}

// failsMoreThan reports whether c has more failures than chance explains. If the baseline has none, one is enough.
func (c runCounts) failsMoreThan(baseline runCounts) bool {
	if baseline.failures == 0 {
		return c.failures > 0
	}

	// If both fail equally often, the failures divide like the runs.
	failures := float64(c.failures + baseline.failures)
	expected := failures * float64(c.runs) / float64(c.runs+baseline.runs)
	own, others := float64(c.failures), float64(baseline.failures)
	g := 2 * (own*math.Log(own/expected) + others*math.Log(others/(failures-expected)))
	return own > expected && g > significantG
}
