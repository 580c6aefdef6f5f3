//go:build network && linux

package networktest

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

const (
	// scenarioTimeout is below worker-ttl, which would otherwise hide a failure to detect a silent host.
	scenarioTimeout = 4 * time.Minute

	// longFault outlasts the default grace periods, leases and TCP timeout.
	longFault = 40 * time.Second
)

func forProtocols(t *testing.T, protocols []string, body func(c *testCluster, protocol string)) {
	t.Helper()
	t.Parallel()

	for _, protocol := range protocols {
		t.Run(protocol, func(t *testing.T) {
			onHosts(t, scenarioTimeout, func(c *testCluster) { body(c, protocol) })
		})
	}
}

func TestVanishedHost_WorkMoves(t *testing.T) {
	forProtocols(t, []string{"tcp", "tls", "relayed"}, func(c *testCluster, protocol string) {
		c.start(protocol)
		w := c.startWorkload()

		c.workers[0].Vanish()
		w.continueShuffle()
		c.waitForEvents("lock", 3)

		if protocol == "tls" { // this run also covers a host that returns too late
			c.waitUntil("w0 to be removed", w.scattered[0].Cancelled)
			gdask.Cancel(w.locks[0], w.traffic[0])
			c.network.Heal()
			c.check(c.client.WaitForWorkers(c.ctx, len(c.workers)))
		}

		w.finishWithoutFirstWorker()
	})
}

func TestVanishedHost_OthersPassValueOn(t *testing.T) {
	onHosts(t, scenarioTimeout, func(c *testCluster) {
		c.start("tcp")

		want := bytes.Repeat(value(1), 10)
		shared, err := gdask.Scatter(c.ctx, c.client, [][]byte{want}, gdask.ScatterOptions{Broadcast: true})
		c.check(err)

		// The three holders take turns, so one of these workers is sent to the host that has vanished.
		latecomers := []string{"w3", "w4", "w5"}
		for _, name := range latecomers {
			c.startWorker(c.network.AddHost(name))
		}
		c.check(c.client.WaitForWorkers(c.ctx, len(c.workers)+len(latecomers)))
		c.workers[0].Vanish()

		var copies []*gdask.Future[[]byte]
		for _, name := range latecomers {
			copies = append(copies, concatenate.With(on(name)).Submit(c.client, shared[0], []byte{}))
		}

		for i, future := range copies {
			got, err := future.Result(c.ctx)
			c.check(err)
			if !bytes.Equal(got, want) {
				c.Errorf("%s got a wrong value", latecomers[i])
			}
		}
	})
}

func TestCutLink_WorkFinishes(t *testing.T) {
	forProtocols(t, []string{"tcp", "tls"}, func(c *testCluster, protocol string) {
		c.start(protocol)
		w := c.startWorkload()

		c.workers[0].DropTo(c.workers[1])
		if protocol == "tcp" { // the other run covers a one-way cut
			c.workers[1].DropTo(c.workers[0])
		}
		w.continueShuffle()
		c.waitForBrokenLink(c.workers[0], c.workers[1])

		w.finishIntact()
	})
}

func TestPausedScheduler_LosesNothing(t *testing.T) {
	forProtocols(t, []string{"tcp", "tls"}, func(c *testCluster, protocol string) {
		c.start(protocol)
		w := c.startWorkload()

		w.pauseScheduler(longFault)
		w.finishIntact()
	})
}

func TestAbsentWorker_LosesNothing(t *testing.T) {
	onHosts(t, scenarioTimeout, func(c *testCluster) {
		os.Setenv("GDASK_SCHEDULER__WORKER_GRACE", "4m") //nolint:usetesting // the test is parallel, but alone in its process
		c.start("tcp")
		w := c.startWorkload()

		w.disconnectFirstWorker(longFault)
		w.finishIntact()
	})
}

// The client of a task does not follow the scheduler file, so here the program uses the lock and the queue.
func TestStateDirectory_MovesToAnotherHost(t *testing.T) {
	onHosts(t, scenarioTimeout, func(c *testCluster) {
		os.Setenv("GDASK_SCHEDULER__WORKER_GRACE", "4m") //nolint:usetesting // the test is parallel, but alone in its process
		c.start("tcp")
		w := c.startJobs()

		lock := gdask.NewLock(c.client, "lock")
		c.check(lock.Lock(c.ctx))
		c.check(w.queue.Put(c.ctx, "item"))
		record("put", "item")

		c.scheduler.Vanish()
		c.scheduler.Kill()
		c.scheduler.Output(c.ctx, "cp", "-a", stateDirectory, "backup")
		w.continueShuffle()

		c.scheduler = c.network.AddHost("replacement")
		c.scheduler.Output(c.ctx, "cp", "-a", "backup", stateDirectory)
		c.startScheduler()

		c.check(lock.Unlock(c.ctx))
		w.finish(0)
		w.checkUnique("runs", recorded("run"))
	})
}

func TestClient_ReachesOnlyScheduler(t *testing.T) {
	forProtocols(t, []string{"tcp", "tls"}, func(c *testCluster, protocol string) {
		c.network.Local.Cut(c.workers...)
		c.start(protocol)

		_, err := gdask.Scatter(c.ctx, c.client, [][]byte{value(1)}, gdask.ScatterOptions{Broadcast: true})
		c.check(err)

		actor, err := newLedger.Submit(c.client).Result(c.ctx)
		c.check(err)
		_, err = gdask.Call[int](c.ctx, actor, "Add", "item").Result(c.ctx)
		c.check(err)

		c.fetchResults()
	})
}

func (w *workload) pauseScheduler(duration time.Duration) {
	w.scheduler.Pause()
	w.continueShuffle()
	<-time.After(duration)
	w.scheduler.Resume()
	w.waitForTraffic()
}

func (w *workload) disconnectFirstWorker(duration time.Duration) {
	over := time.After(duration)
	w.workers[0].Vanish()
	w.continueShuffle()
	<-over
	w.network.Heal()
	w.waitForTraffic()
}

// waitForTraffic keeps the lock held for some rounds after a fault, in which a wrong handover would show.
func (w *workload) waitForTraffic() { w.waitForEvents("got", len(recorded("got"))+30) }

// fetchResults returns how long it takes to fetch 100 finished results, one at a time.
func (c *testCluster) fetchResults() time.Duration {
	var futures []*gdask.Future[[]byte]
	for i := range 100 {
		futures = append(futures, makeValue.Submit(c.client, i))
	}
	c.check(gdask.Wait(c.ctx, futures...))

	start := time.Now()
	for i, future := range futures {
		got, err := future.Result(c.ctx)
		c.check(err)
		if !bytes.Equal(got, value(i)) {
			c.Errorf("result %d is wrong", i)
		}
	}
	return time.Since(start)
}
