package diagnosis

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestMemory_PeakReportedAfterJob(t *testing.T) {
	idle := wire.Metrics{Memory: 100 << 20}
	c := newCluster(t, 2, func(_ int, w *worker) { w.metrics = idle })
	c.submit("load", 40, work{seconds: 60})
	c.wait(10)
	c.workers[1].metrics = wire.Metrics{Memory: 768 << 20, Managed: 900 << 20, SpilledMem: 350 << 20}
	c.wait(1)
	c.workers[1].metrics = idle
	c.expectAbsent("peak-memory")
	c.wait(1000)
	c.says("peak-memory", "in the last 10m", "peaked at 868 MiB of 2.00 GiB; worker w1 reached 75% of its limit; up to 350 MiB of results were on disk")
	c.expectAbsent("spilling")

	c.submit("small", 4, work{seconds: 5})
	c.wait(20)
	if r := c.says("peak-memory"); !strings.HasSuffix(r.Text, "peaked at 200 MiB of 2.00 GiB") {
		t.Errorf("after the next job: %s", r.Text)
	}
}

func TestMemory_IgnoresTinySpillAndPartialLimit(t *testing.T) {
	c := newCluster(t, 2, func(i int, w *worker) {
		w.MemoryLimit *= int64(i)
		w.diskSeconds = 0.5
		w.metrics = wire.Metrics{Memory: 100 << 20, SpilledMem: 1178}
	})
	c.submit("sum", 40, work{seconds: 0.5}, c.submit("load", 4, work{seconds: 0.01, bytes: 28})...)
	c.wait(60)

	c.expectAbsent("spilling")
	if r := c.says("peak-memory"); !strings.HasSuffix(r.Text, "peaked at 200 MiB") {
		t.Error(r.Text)
	}
}
