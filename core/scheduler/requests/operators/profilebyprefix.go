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

// maxProfiledPrefixes is the number of task prefixes requested from a Python worker. Each
// takes a separate request.
const maxProfiledPrefixes = 12

// profileByPrefix returns the merged profile of the named workers, or of all workers, with
// task prefixes as the root frames. Go profiles already have that shape. In Python, all
// tasks start in the same Dask function, or in one shared by many prefixes. The fields
// are forwarded to the workers and must include start as well.
func profileByPrefix(c *request.Call, names []string, start time.Time, fields []any) (*profile.Tree, error) {
	python := []string{}
	others := []string{}
	var kinds []string
	err := c.Read(func(l *loop.Loop) {
		for _, w := range l.Session().FindWorkers(names) {
			if w.StartedPython() {
				python = append(python, w.Address)
			} else {
				others = append(others, w.Address)
			}
		}

		if len(python) > 0 {
			kinds, _ = history.ComputeByPrefix(l.Machine().Timeline(start, time.Now()))
			kinds = kinds[:min(len(kinds), maxProfiledPrefixes)]
		}
	})
	if err != nil {
		return nil, err
	}

	trees := make([]*profile.Tree, len(kinds)+2)
	var asking sync.WaitGroup
	ask := func(i int, workers []string, more ...any) {
		asking.Go(func() {
			profiles, _ := workerProfiles(c, workers, slices.Concat(fields, more)...) // fails only if the request is cancelled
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
		sum.Add(trees[i].Below(kind, isDaskCallerFile))
		rest.Subtract(trees[i])
	}

	sum.Add(rest)
	return sum, nil
}

// isDaskCallerFile reports whether file contains the Dask functions that invoke a task's
// function. Dask workers omit the innermost frame, so those wrappers would appear to take
// all the time.
func isDaskCallerFile(file string) bool { return strings.HasSuffix(file, "dask/_task_spec.py") }
