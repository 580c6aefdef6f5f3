package diagnosis

import (
	"testing"

	"github.com/gdask/gdask/core/scheduler/state"
)

func TestMissingClasses_NamesWorkersThatMatchNoPool(t *testing.T) {
	classes := []string{"", "subprocess", "audit", "policy,gpu,audit", "sql"}
	c := newCluster(t, len(classes), func(i int, w *worker) { w.Class = classes[i] })
	c.expectAbsent("missing-classes")

	pools := []state.WorkerPool{
		{Name: "a", Workers: []string{"w0"}, Next: state.AddWorker{Class: "audit,policy,subprocess"}},
		{Name: "b", Next: state.AddWorker{Class: "sql"}},
	}
	c.apply(state.SetWorkerPools{Pools: pools})
	c.says("missing-classes", "(audit,policy,subprocess or sql) on 2 workers, such as w1")

	pools[1].Next.Class = "dask"
	c.apply(state.SetWorkerPools{Pools: pools})
	c.expectAbsent("missing-classes")
}
