package operators

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/profile"
)

// maxProfiledKinds is for how many kinds of tasks a Python worker is asked, each by a request of its own.
const maxProfiledKinds = 12

// profileByKind returns the sum of the profiles of some workers, or all, with the kinds of tasks as the outermost calls. Those of
// Go have that by themselves. In Python all tasks begin with the same function of Dask, or with one that many kinds share.
// fields are those of the request to workers, and say start, too.
func profileByKind(c *request.Call, names []string, start time.Time, fields []any) (*profile.Tree, error) {
	python, others, kinds := []string{}, []string{}, []string(nil)
	err := c.Read(func(l *loop.Loop) {
		for _, w := range l.FindWorkers(names) {
			if w.Runs("python") {
				python = append(python, w.Address)
			} else {
				others = append(others, w.Address)
			}
		}
		if len(python) > 0 {
			kinds, _ = history.ComputeByKind(l.Machine.Timeline(start, time.Now()))
			kinds = kinds[:min(len(kinds), maxProfiledKinds)]
		}
	})
	if err != nil {
		return nil, err
	}
	trees := make([]*profile.Tree, len(kinds)+2)
	var asking sync.WaitGroup
	ask := func(i int, workers []string, more ...any) {
		asking.Go(func() {
			profiles, _ := workerProfiles(c, workers, slices.Concat(fields, more)...) // it fails only when the request has ended
			trees[i] = sumOf(profiles)
		})
	}
	for i, kind := range kinds {
		ask(i, python, "key", kind)
	}
	ask(len(kinds), python)
	ask(len(kinds)+1, others)
	asking.Wait()
	rest, sum := trees[len(kinds)], trees[len(kinds)+1]
	for i, kind := range kinds {
		sum.Add(trees[i].Below(kind, isDasksCaller))
		rest.Subtract(trees[i])
	}
	sum.Add(rest)
	return sum, nil
}

// isDasksCaller is true for the functions by which Dask calls that of a task. Its workers leave out the innermost call, so these
// would seem to take all the time.
func isDasksCaller(file string) bool { return strings.HasSuffix(file, "dask/_task_spec.py") }
