package scheduler

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/wire"
)

// profileResponse returns a worker's response to a profile request: a single sample of a
// function named after the request.
func profileResponse(t testing.TB, m wire.Msg) any {
	t.Helper()

	f, err := message.ParseFields(m)
	if err != nil {
		t.Error(err)
		return nil
	}

	function := func(name string, children message.OrderedMap) message.OrderedMap {
		return message.OrderedMap{{"count", 1}, {"description", message.OrderedMap{{"name", name}}}, {"children", children}, {"identifier", name}}
	}

	name := fmt.Sprintf("start=%v stop=%v key=%s server=%v",
		f.Float("start", 0), f.Float("stop", 0), f.Text("key"), f.Bool("server", false))
	return message.NewResponse(function("root", message.OrderedMap{{name, function(name, nil)}}))
}

func TestProfile_MergesWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, shortTimeouts)
		one, _ := serveData(t, s, nil)
		two, _ := serveData(t, s, nil)
		frozen, _ := listenFrozen(t, s)
		newWorker(t, s, frozen, 1)

		const all = "start=0 stop=0 key= server=false"
		got := mustRequest(t, s, "profile")
		if at(t, got, "count") != int64(2) || at(t, got, "children", all, "count") != int64(2) ||
			at(t, got, "children", all, "description", "name") != all {
			t.Errorf("all workers: %v", got)
		}

		got = mustRequest(t, s, "profile", "start", 5.5, "stop", 7, "key", "inc", "server", true,
			"workers", []string{one.l.ContactAddress()})
		if at(t, got, "count") != int64(1) || at(t, got, "children", "start=5.5 stop=7 key=inc server=true") == nil {
			t.Errorf("one worker: %v", got)
		}

		got = mustRequest(t, s, "profile", "merge_workers", false)
		if len(got.(map[string]any)) != 2 || at(t, got, two.l.ContactAddress(), "count") != int64(1) {
			t.Errorf("separate: %v", got)
		}

		got = mustRequest(t, start(t, nil), "profile")
		if at(t, got, "count") != int64(0) || at(t, got, "identifier") != "root" {
			t.Errorf("no workers: %v", got)
		}
	})
}

func TestProfile_Page(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		one, _ := serveData(t, s, nil)
		serveData(t, s, nil)

		// The bubble's clock starts at Unix time 9.466848e+08.
		for query, want := range map[string][]string{
			"": {"<p class=\"dim\">2 samples", "start=0 stop=0 key= server=false", "100.0%"},
			"?key=inc&worker=" + one.l.ContactAddress(): {"<p class=\"dim\">1 samples", "key=inc", "selected>worker"},
			"?last=10s":         {"<p class=\"dim\">2 samples", "start=9.46684", "selected>last 10 seconds"},
			"?worker=scheduler": {"selected>scheduler"},
		} {
			code, body := get(t, s, "/profile"+query)
			for _, text := range want {
				if code != http.StatusOK || !strings.Contains(body, text) {
					t.Errorf("%s: %d without %q: %s", query, code, text, body)
				}
			}
		}
	})
}

// It uses real time, because a bubble's clock stops while the loop is busy.
func TestProfile_SchedulerLoop(t *testing.T) {
	s := start(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	var work func()
	work = func() { // keeps the loop busy until the profile arrives
		for begin := time.Now(); time.Since(begin) < 5*time.Millisecond; {
		}
		if ctx.Err() == nil {
			s.loop.Post(work)
		}
	}
	s.loop.Post(work)

	// A single sample can fall between two batches.
	testprofile.Eventually(t, "a sample of the busy loop", func() bool {
		got := mustRequest(t, s, "profile", "scheduler", true)
		n, _ := at(t, got, "count").(int64)
		return n > 0 && strings.Contains(fmt.Sprint(got), "(*Loop).processTurn")
	})
	cancel()

	past := mustRequest(t, s, "profile", "scheduler", true, "stop", 1000)
	if at(t, past, "count") != int64(0) {
		t.Errorf("before the scheduler started: %v", past)
	}
}

func TestHardwareBenchmark_AveragesWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		if got := fmt.Sprint(mustRequest(t, s, "benchmark_hardware")); got != "map[disk:map[] memory:map[] network:map[]]" {
			t.Errorf("without workers: %s", got)
		}

		serveData(t, s, nil)
		serveData(t, s, nil)

		got := mustRequest(t, s, "benchmark_hardware")
		if fmt.Sprint(got) != "map[disk:map[1 MiB:500 1 kiB:100] memory:map[1 MiB:500 1 kiB:200] network:map[1 MiB:500 1 kiB:300]]" {
			t.Errorf("%v", got)
		}

		address, requested := listenFrozen(t, s)
		w := newWorker(t, s, address, 1)
		failed := make(chan error, 1)
		go func() {
			_, err := request(t, s, "benchmark_hardware")
			failed <- err
		}()

		<-requested
		w.stop()
		if err := <-failed; err == nil || !strings.Contains(err.Error(), "benchmark_disk on worker "+address) {
			t.Errorf("a worker was lost meanwhile: %v", err)
		}
	})
}

func TestMemorySampler_Interval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		newClient(t, s, "c")
		key := mustRequest(t, s, "memory_sampler_start", "client", "c", "measure", "process", "interval", 0.01)
		<-time.After(105 * time.Millisecond)
		if samples := mustRequest(t, s, "memory_sampler_stop", "key", key).([]any); len(samples) != 11 {
			t.Errorf("got %d samples, want 11", len(samples))
		}
	})
}

func TestMemorySampler_AllMeasures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		address, _ := listenFrozen(t, s)
		newWorker(t, s, address, 1)
		s.loop.Post(func() { s.loop.Apply(state.Heartbeat{Address: address, Metrics: wire.Metrics{Memory: 5000}}) })
		newClient(t, s, "c")

		for _, measure := range state.MemoryMeasures {
			key := mustRequest(t, s, "memory_sampler_start", "client", "c", "measure", measure, "interval", 60)
			samples := mustRequest(t, s, "memory_sampler_stop", "key", key).([]any)
			want := int64(0)
			if measure == "process" || (strings.HasPrefix(measure, "unmanaged") && measure != "unmanaged_recent") ||
				measure == "optimistic" {
				want = 5000
			}
			if len(samples) != 1 || samples[0].([]any)[1] != want {
				t.Errorf("%s: %v", measure, samples)
			}
		}

		for want, fields := range map[string][]any{
			"unknown measure":       {"client", "c", "measure", "__class__", "interval", 1},
			"positive number":       {"client", "c", "measure", "process", "interval", 0},
			`unknown client "gone"`: {"client", "gone", "measure", "process", "interval", 1},
		} {
			if _, err := request(t, s, "memory_sampler_start", fields...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		}
	})
}

func TestTasks_StatesAndMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		_, w := serveData(t, s, nil)
		c := newClient(t, s, "c")
		mustRequest(t, s, "start_task_metadata", "name", "m")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("inc-1"), noop("add-2", "inc-1")}, Keys: keysOf("inc-1", "add-2")})
		done := finish(next[*wire.ComputeTask](w))

		noted, err := wire.AppendValue(nil, message.OrderedMap{{"start", 1.5}})
		if err != nil {
			t.Fatal(err)
		}

		done.Metadata = wire.Opaque{Raw: noted}
		w.send(done)
		next[*wire.ComputeTask](w)

		statuses := mustRequest(t, s, "get_task_status", "keys", keysOf("inc-1", "add-2", "nowhere"))
		if got := fmt.Sprint(statuses); got != "map[add-2:processing inc-1:memory nowhere:<nil>]" {
			t.Error(got)
		}

		got := mustRequest(t, s, "get_task_prefix_states")
		if fmt.Sprint(at(t, got, "inc")) != "map[erred:0 memory:1 processing:0 released:0 waiting:0]" ||
			at(t, got, "add", "processing") != int64(1) {
			t.Error(got)
		}
		if got := fmt.Sprint(mustRequest(t, s, "stop_task_metadata", "name", "m")); got != "map[metadata:map[inc-1:map[start:1.5]] state:map[inc-1:memory]]" {
			t.Error(got)
		}
		if _, err := request(t, s, "stop_task_metadata", "name", "m"); err == nil || !strings.Contains(err.Error(), `"m"`) {
			t.Error(err)
		}
	})
}
