//go:build unix

package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/worker"
)

func withStateDirectory(t *testing.T) LocalOptions {
	t.Helper()
	o := LocalOptions{WorkerClass: worker.Threadpool, Workers: 1, Threads: 1, MemoryLimit: "0", Host: "127.0.0.1"}
	o.Scheduler.StateDirectory = t.TempDir()
	return o
}

func TestStateDirectory_IsSharedByConcurrentClusters(t *testing.T) {
	o := withStateDirectory(t)
	var first, second *LocalCluster
	var starting sync.WaitGroup
	starting.Go(func() { first = startJournaled(t.Context(), t, o) })
	starting.Go(func() { second = startJournaled(t.Context(), t, o) })
	starting.Wait()
	if t.Failed() {
		return
	}
	if first.options.Scheduler.StateDirectory != o.Scheduler.StateDirectory {
		first, second = second, first
	}

	succeed(t, first.Close())
	succeed(t, second.Suspend())
	continued := startJournaled(t.Context(), t, o)
	if continued.Name() != second.Name() || continued.Name() == first.Name() {
		t.Errorf("got cluster %s, want the suspended %s and not %s", continued.Name(), second.Name(), first.Name())
	}
}

func TestStateDirectory_StartEmptyKeepsThePools(t *testing.T) {
	o := withStateDirectory(t)
	c := startJournaled(t.Context(), t, o)
	id := c.allPools()[0].spec().id
	succeed(t, c.Suspend())

	o.Scheduler.StartEmpty = true
	c = startJournaled(t.Context(), t, o)
	if got := c.allPools()[0].spec().id; got != id {
		t.Errorf("got pool %s, so the jobs of %s would be orphaned", got, id)
	}
}

// countedPlugin counts its running instances in countedPlugins.
type countedPlugin struct{}

var (
	countedPlugins   atomic.Int32
	newCountedPlugin = gdask.Func[gdask.SchedulerPlugin]("test.counted-plugin", func() gdask.SchedulerPlugin {
		return countedPlugin{}
	})
)

func (countedPlugin) Start(context.Context, hook.Scheduler) error {
	countedPlugins.Add(1)
	return nil
}

func (countedPlugin) Close(context.Context) error {
	countedPlugins.Add(-1)
	return nil
}

func TestStateDirectory_SchedulerPluginNeedsReturningPeerOrUser(t *testing.T) {
	ctx := t.Context()
	o := withStateDirectory(t)
	c := startJournaled(ctx, t, o)
	connect := func() *gdask.Client {
		client, err := gdask.NewClient(ctx, c.SchedulerAddress(), gdask.ClientOptions{NotDefault: true})
		succeed(t, err)
		t.Cleanup(func() { _ = client.Close() })
		return client
	}
	wantRunning := func(when string, want int32) {
		if got := countedPlugins.Load(); got != want {
			t.Errorf("%s: %d instances, want %d", when, got, want)
		}
	}

	client := connect()
	succeed(t, client.Admin().RegisterSchedulerPlugin(ctx, newCountedPlugin, gdask.PluginOptions{Name: "p"}))
	succeed(t, client.Close())
	succeed(t, c.Suspend())
	c = startJournaled(ctx, t, o)
	wantRunning("after the restart", 0)

	admin := connect().Admin()
	_, err := admin.EnableUploads(ctx, status.UploadSelection{Disabled: true})
	succeed(t, err)
	wantRunning("enabled", 1)

	_, err = admin.RemoveUploads(ctx, status.UploadSelection{Names: []string{"p"}})
	succeed(t, err)
	wantRunning("removed", 0)
}
