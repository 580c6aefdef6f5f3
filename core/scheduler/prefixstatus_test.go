package scheduler

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

func TestStatus_PrefixFieldsDescribeThePrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		w := newWorker(t, s, firstWorker, 1)
		c := newClient(t, s, "program")

		// Each prefix is a chain, so that the worker has one task at a time.
		submit := func(prefix string, n int, after ...string) {
			graph := &wire.UpdateGraph{}
			for i := range n {
				key := fmt.Sprint(prefix, "-", i)
				graph.Tasks = append(graph.Tasks, noop(key, after...))
				after = []string{key}
			}
			graph.Keys = keysOf(after...)
			c.send(graph)
		}
		elapse := func(seconds int) {
			for range seconds {
				<-time.After(time.Second)
				c.send(&wire.HeartbeatClient{})
			}
		}
		runTasks := func(n int) {
			for range n {
				task := next[*wire.ComputeTask](w)
				started := message.UnixNow()
				elapse(1)

				finished := finish(task)
				finished.StartStops = []wire.StartStop{{Action: "compute", Start: started, Stop: message.UnixNow()}}
				w.send(finished)
			}
		}

		submit("early", 10)
		runTasks(10)
		elapse(45)
		submit("quick", 40)
		submit("bulk", 200, "quick-39")
		runTasks(30)
		synctest.Wait()

		cluster := getJSON[status.Cluster](t, s, "/json/status.json")
		byName := map[string]status.Prefix{}
		for _, p := range cluster.Prefixes {
			byName[p.Name] = p
		}

		early := byName["early"]
		if math.Abs(early.Share-0.25) > 0.02 || early.RecentShare != 0 || early.SecondsLeft != nil {
			t.Errorf("early ran for 10 of 40 seconds, before a pause: %+v", early)
		}

		quick := byName["quick"]
		if quick.SecondsLeft == nil || quick.WorkSecondsLeft == nil || quick.RecentShare != 1 {
			t.Fatalf("quick is all of the recent work, and unfinished: %+v", quick)
		}
		if math.Abs(*quick.SecondsLeft-10) > 1 || *quick.WorkSecondsLeft < 100 {
			t.Errorf("quick has %v s left and all work %v s, want about 10 and 210", *quick.SecondsLeft, *quick.WorkSecondsLeft)
		}
	})
}
