package scheduler

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

type restrictions = map[wire.Key][]string

// graphHook is a scheduler plugin that new tasks wait for.
type graphHook func(ctx context.Context, g *loop.SubmittedGraph) (restrictions, error)

func (graphHook) Start(context.Context, hook.Scheduler) error { return nil }

func (h graphHook) ReceiveGraph(ctx context.Context, g *loop.SubmittedGraph) (restrictions, error) {
	return h(ctx, g)
}

// startWithHook starts a scheduler with h. If admit is not nil, it decides about each group of tasks.
func startWithHook(t *testing.T, h graphHook, admit func(g *admission.Group) error) *Scheduler {
	t.Helper()

	plugin := admission.Func(func(_ context.Context, r *admission.Request) error {
		if r.Kind != admission.Graph {
			return nil
		}
		return admit(r.Groups[0])
	})

	s := start(t, func(o *Options) {
		o.ClientTTL = -1
		if admit != nil {
			o.Admission = []admission.Stage{{Name: "site", Plugin: plugin}}
		}
	})
	if err := s.loop.AddSchedulerPlugin(t.Context(), "hook", h, nil); err != nil {
		t.Fatal(err)
	}
	return s
}

func graphOf(key string) *wire.UpdateGraph {
	return &wire.UpdateGraph{Tasks: []wire.TaskDef{noop(key)}, Keys: keysOf(key)}
}

func pinElsewhere(_ context.Context, g *loop.SubmittedGraph) (restrictions, error) {
	return restrictions{g.Created[0].Key: {"elsewhere"}}, nil
}

func TestGraphHooks_AdmissionHasLastWord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startWithHook(t, pinElsewhere, func(g *admission.Group) error {
			g.Workers = []string{"allowed"}
			g.Retries++
			return nil
		})
		newClient(t, s, "c").send(graphOf("x"))

		eventually(t, s, "the task has the admission plugin's settings, applied once", func() bool {
			x, _ := s.loop.Machine().Task(keysOf("x")[0])
			return slices.Equal(x.Workers, []string{"allowed"}) && x.Retries == 1
		})
	})
}

func TestGraphHooks_Rejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seen := make(chan wire.Key, 2)
		watch := func(ctx context.Context, g *loop.SubmittedGraph) (restrictions, error) {
			seen <- g.Created[0].Key
			return pinElsewhere(ctx, g)
		}

		s := startWithHook(t, watch, func(g *admission.Group) error {
			if g.Prefix == "forbidden" || len(g.Workers) > 0 {
				return admission.Reject("not here")
			}
			return nil
		})

		c := newClient(t, s, "c")
		c.send(graphOf("forbidden"), graphOf("pinned"))
		synctest.Wait()

		if len(seen) != 1 || <-seen != keysOf("pinned")[0] {
			t.Error("the hook must see only the admitted graph")
		}
		eventually(t, s, "neither graph has a task", func() bool { return len(s.loop.Machine().UnsortedKeys()) == 0 })
	})
}

func TestGraphHooks_DeadlineFailsGraph(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)

		s := startWithHook(t, func(context.Context, *loop.SubmittedGraph) (restrictions, error) {
			<-release
			return restrictions{}, nil
		}, nil)

		c := newClient(t, s, "c")
		c.send(graphOf("x"))
		synctest.Wait()
		mustRequest(t, s, "identity") // the loop does not wait

		<-time.After(5 * time.Minute)
		if text := next[*wire.TaskErred](c).ExceptionText; !strings.Contains(text, "update_graph") || !strings.Contains(text, "5m0s") {
			t.Errorf("the error is %q", text)
		}
		eventually(t, s, "the graph has no task", func() bool { return len(s.loop.Machine().UnsortedKeys()) == 0 })
	})
}

func TestGraphHooks_KeepMessageOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		s := startWithHook(t, func(context.Context, *loop.SubmittedGraph) (restrictions, error) {
			<-release
			return restrictions{}, nil
		}, nil)

		newClient(t, s, "c").send(graphOf("x"), &wire.ClientReleasesKeys{Keys: keysOf("x")}, graphOf("y"))
		synctest.Wait()
		close(release)

		eventually(t, s, "only y remains", func() bool { return slices.Equal(s.loop.Machine().UnsortedKeys(), keysOf("y")) })
	})
}
