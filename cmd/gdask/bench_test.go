//go:build unix

package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/bench"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

// The values depend on the machine's load, so only their presence is checked.
func TestBench_AllTargets(t *testing.T) {
	if testing.Short() {
		t.Skip("skipping in short mode: it runs every benchmark")
	}

	testprofile.EnablePolicies(t) // the targets apply to the defaults

	for _, workload := range bench.Targets() {
		t.Run(workload, func(t *testing.T) {
			c := spawn(t, "bench", "--scale=0.001", "--repeats=1", workload)
			c.expectExit(t, exitOK)

			targets := 0
			for line := range strings.Lines(c.out.String()) {
				var r bench.Record
				if err := json.Unmarshal([]byte(line), &r); err != nil || r.Workload != workload {
					t.Fatalf("unexpected line %q: %v", line, err)
				}
				if r.Target != "" && strings.Contains(c.err.String(), r.String()) {
					targets++
				}
			}

			if targets == 0 {
				t.Errorf("no result is printed with its target:\n%s\n%s", c.out, c.err)
			}
		})
	}
}

func TestBench_SaysWhereReferenceWasRecorded(t *testing.T) {
	c := spawn(t, "bench", "--threads", "--repeats=1", "startup")
	c.expectExit(t, exitOK)

	if !strings.Contains(c.err.String(), "recorded on another machine") {
		t.Errorf("stderr does not say where Dask's results come from:\n%s", c.err)
	}
}
