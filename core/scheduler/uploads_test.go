package scheduler

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

const oldWorkerAddress = "tcp://127.0.0.1:1"

// restartWithPlugin registers the worker plugin "model", calls session, and restarts the scheduler.
func restartWithPlugin(t *testing.T, session func(*testing.T, *Scheduler)) *Scheduler {
	t.Helper()
	s, directory := withState(t)
	mustRequest(t, s, "register_worker_plugin", "name", "model", hook.PluginField, []byte("call"))
	session(t, s)
	synctest.Wait()

	successor := after(s, directory)
	suspend(t, s)
	return start(t, successor)
}

func joinOldWorker(t *testing.T, s *Scheduler) {
	t.Helper()
	newWorker(t, s, oldWorkerAddress, 1)
}

func submitAsProgram(t *testing.T, s *Scheduler) {
	t.Helper()
	newClient(t, s, "program").send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("x")}, Keys: keysOf("x")})
}

func publishAndLeave(t *testing.T, s *Scheduler) {
	t.Helper()
	c := newClient(t, s, "program")
	c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("x")}, Keys: keysOf("x")})
	synctest.Wait()
	mustRequest(t, s, "publish_put", "name", "total", "keys", keysOf("x"), "data", 1)
	c.send(&wire.CloseStream{})
}

// publishAndLoseResult computes a dataset, and then stops its worker.
func publishAndLoseResult(t *testing.T, s *Scheduler) {
	t.Helper()
	publishAndLeave(t, s)
	w := newWorker(t, s, newSlowPeer(t, s).address, 1)
	w.send(finish(next[*wire.ComputeTask](w)))
	synctest.Wait()
	w.send(&wire.CloseStream{})
}

func newWorkerGetsPlugin(t *testing.T, s *Scheduler, address string) bool {
	t.Helper()
	_, reply := register(t, s, &wire.RegisterWorker{Address: address, NThreads: 1, Runtimes: []string{"go"}, ServerID: "new"})
	return strings.Contains(fmt.Sprint(reply["worker-plugins"]), "model")
}

func wantMentions(t *testing.T, got any, words ...string) {
	t.Helper()
	for _, word := range words {
		if !strings.Contains(fmt.Sprint(got), word) {
			t.Errorf("%q is missing from %v", word, got)
		}
	}
}

func TestUploads_ApplyWithoutPeersOnlyForUnfinishedWork(t *testing.T) {
	for name, c := range map[string]struct {
		session func(*testing.T, *Scheduler)
		want    bool
	}{
		"dead worker":        {joinOldWorker, false},
		"dead program":       {submitAsProgram, false},
		"finished dataset":   {publishAndLoseResult, false},
		"unfinished dataset": {publishAndLeave, true},
		"batch":              {func(t *testing.T, s *Scheduler) { submitBatch(t, s, arrayOf("a", 1)) }, true},
		"fire and forget": {func(t *testing.T, s *Scheduler) {
			submitAsProgram(t, s)
			synctest.Wait()
			s.loop.Push(state.ClientDesiresKeys{Client: "fire-and-forget", Keys: keysOf("x")})
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := restartWithPlugin(t, c.session)
				if got := newWorkerGetsPlugin(t, s, oldWorkerAddress); got != c.want {
					t.Errorf("applied = %v", got)
				}
			})
		})
	}
}

func TestUploads_CommandIsNoReturningPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := restartWithPlugin(t, func(t *testing.T, s *Scheduler) { newClient(t, s, "Client-command-top") })
		newClient(t, s, "Client-command-top")
		wantMentions(t, mustRequest(t, s, "uploads"), "disabled")
	})
}

func TestUploads_NewWorkerWaitsForReturningPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := restartWithPlugin(t, joinOldWorker)
		restarted := time.Now()
		applied := make(chan bool)
		go func() { applied <- newWorkerGetsPlugin(t, s, "tcp://127.0.0.1:2") }()
		synctest.Wait()

		joinOldWorker(t, s)
		if !<-applied {
			t.Error("the new worker started without the plugin")
		}
		if time.Since(restarted) > 0 {
			t.Error("the survivor did not end the wait")
		}
	})
}

func TestUploads_TasksOfLateProgramWaitForInstallation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := restartWithPlugin(t, submitAsProgram)
		var installed atomic.Bool
		address := servePeer(t, s, func(op string) any {
			_ = wait.Sleep(t.Context(), time.Second)
			installed.Store(op == "plugin-add")
			return map[string]any{"status": "OK"}
		})
		w := newWorker(t, s, address, 2)

		newClient(t, s, "program").send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("y")}, Keys: keysOf("y")})
		for range 2 {
			task := next[*wire.ComputeTask](w)
			if !installed.Load() {
				t.Errorf("%v started without the plugin", task.Key)
			}
		}
	})
}

func TestUploads_DeadProgramDelaysRecoveryOnlyForItsGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := restartWithPlugin(t, submitAsProgram)
		joinOldWorker(t, s)
		eventually(t, s, "the end of the recovery", func() bool { return !s.loop.Machine().Recovering() })
		wantMentions(t, mustRequest(t, s, "uploads"), "disabled")
	})
}

func TestUploads_DisabledAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := restartWithPlugin(t, publishAndLoseResult)
		wantMentions(t, s.Logs(), "ago: 1 task, 1 dataset, 1 plugin", "--start-empty", "gdask uploads enable")
		wantMentions(t, mustRequest(t, s, "status"), "gdask uploads enable")

		c := newClient(t, s, "new")
		c.send(&wire.SubscribeTopic{Topic: "warn"})
		wantMentions(t, decode(t, next[*wire.Event](c).Event), "model", "gdask uploads enable")

		mustRequest(t, s, "unregister_worker_plugin", "name", "model", "gdask", true)
		wantResponse(t, s, "[]", "uploads")
	})
}

func TestUploads_EnableRetriesFailedDatasets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := restartWithPlugin(t, publishAndLoseResult)
		w := newWorker(t, s, servePeer(t, s, func(string) any { return map[string]any{"status": "OK"} }), 1)
		task := next[*wire.ComputeTask](w)
		w.send(&wire.TaskErred{Key: task.Key, RunID: task.RunID, ExceptionText: "no module"})
		synctest.Wait()

		mustRequest(t, s, "uploads_enable", "disabled", true)
		next[*wire.ComputeTask](w)
	})
}

func TestUploads_FailingPluginIsReportedAndRemovable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := restartWithPlugin(t, joinOldWorker)
		newWorker(t, s, servePeer(t, s, func(op string) any {
			if op == "plugin-add" {
				return map[string]any{"status": "error", "exception_text": "no GPU"}
			}
			return nil
		}), 1)
		_, err := request(t, s, "uploads_enable", "names", []string{"model"})
		wantMentions(t, err, "model", "no GPU")

		mustRequest(t, s, "uploads_remove", "names", []string{"model"})
		if newWorkerGetsPlugin(t, s, oldWorkerAddress) {
			t.Error("the removed plugin was applied")
		}
	})
}

func TestUploads_RespectBlockedHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(o *Options) { o.BlockedHandlers = []string{"unregister_worker_plugin"} })
		mustRequest(t, s, "register_worker_plugin", "name", "model", hook.PluginField, []byte("call"))

		_, err := request(t, s, "uploads_remove", "names", []string{"model"})
		wantMentions(t, err, "unregister_worker_plugin")
		wantMentions(t, mustRequest(t, s, "uploads"), "active")
	})
}
