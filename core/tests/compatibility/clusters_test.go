//go:build compatible

package compatibility_test

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A clusterCase is one way to configure a cluster.
type clusterCase struct {
	name      string
	example   string // example file in the released commit
	args, env []string
	workers   int
}

var clusterCases = []clusterCase{
	{name: "cluster.yaml", example: "cluster.yaml", workers: 2},
	{name: "two-pools.yaml", example: "two-pools.yaml", workers: 1},
	{name: "flags", workers: 2, args: []string{
		"--n-workers=2", "--threads-per-worker=3", "--memory-limit=300MB", "--resources=GPU=2 MEM=10e9",
		"--name=mine", "--adapt=2:4", "--worker-class=threadpool", "--protocol=ws",
	}},
	{
		name:    "in one process",
		workers: 1,
		args:    []string{"--no-processes", "--n-workers=1", "--threads-per-worker=2", "--memory-limit=0"},
	},
	{name: "variables", workers: 1, env: []string{
		"GDASK_CLUSTER__N_WORKERS=1", "GDASK_CLUSTER__THREADS_PER_WORKER=2", "GDASK_CLUSTER__MEMORY_LIMIT=0.3GiB",
		"DASK_DISTRIBUTED__WORKER__RESOURCES__GPU=1", "GDASK_CLUSTER__MANAGER=subprocess",
		"DASK_DISTRIBUTED__ADAPTIVE__WAIT_COUNT=5", "GDASK_CLUSTER__ADAPT=1:3", "DASK_DISTRIBUTED__COMM__DEFAULT_SCHEME=ws",
	}},
}

// clusters lists the clusters that result from the released commit's config files, flags
// and environment variables.
func clusters(t *testing.T, tree string, against release) list {
	t.Helper()

	l := list{}
	binary := listingBinary(t, tree)
	for _, c := range clusterCases {
		env := privateEnv(t, c.env...)
		args := append(slices.Clip(c.args), "--port=0", "--dashboard-address=none")
		if c.example != "" {
			args = append(args, "--config="+filepath.Join(releasedTree(t, against.commit), "examples", c.example))
		}

		p := start(t, env, binary, args...)
		address := p.says(t, "Scheduler at:")
		protocol, _, _ := strings.Cut(address, ":")
		l[c.name+" protocol"] = protocol

		var status struct {
			Name  string
			Pools []map[string]any
		}

		var workers []map[string]any
		eventually(t, p.ended, func() bool {
			read(t, run(t, "", env, binary, "workers", address, "--json"), &workers)
			return len(workers) >= c.workers
		})

		read(t, run(t, "", env, binary, "status", address, "--json"), &status)
		for _, pool := range status.Pools {
			l.addValues(t, c.name+" pool "+asJSON(t, pool["name"]), pool,
				"adaptive", "desired", "manager", "memory_limit_bytes", "threads", "worker_class")
		}

		for _, w := range workers {
			l.addValues(t, c.name+" worker "+asJSON(t, w["name"]), w, "memory_limit_bytes", "pool", "threads")
		}

		var dump struct{ Workers map[string]map[string]any }
		file := filepath.Join(t.TempDir(), "dump.json")
		run(t, "", env, binary, "dump", address, "--output="+file)

		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		read(t, text, &dump)

		for _, w := range dump.Workers {
			l.addValues(t, c.name+" worker "+asJSON(t, w["name"]), w, "resources")
		}
		p.interrupt()
	}

	return l
}

func read(t *testing.T, text []byte, v any) {
	t.Helper()
	if err := json.Unmarshal(text, v); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
}

func (l list) addValues(t *testing.T, name string, of map[string]any, fields ...string) {
	t.Helper()

	for _, field := range fields {
		if below, ok := of[field].(map[string]any); ok {
			l.addValues(t, name+" "+field, below, slices.Sorted(maps.Keys(below))...)
		} else {
			l[name+" "+field] = asJSON(t, of[field])
		}
	}
}
