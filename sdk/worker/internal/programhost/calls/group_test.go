package calls

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/state"
)

// submitShort submits tasks as if their prefixes had proved short. It must be the first submission.
func (f *fixture) submitShort(keys ...string) []*exec.Run {
	f.sender.settings.AssumeShort = true
	return f.submit(keys...)
}

// groupFixture has a program host that returns the runs behind a function of the test, as a
// real one does if that function is slow.
type groupFixture struct {
	*fixture

	mu               sync.Mutex
	executed, called map[string]int
	running, peak    int
}

type functions map[string]func(secede func())

func newGroupFixture(t *testing.T, slots int, slow functions, execute func(context.Context, *exec.Run) (any, error)) *groupFixture {
	t.Helper()

	g := &groupFixture{executed: map[string]int{}, called: map[string]int{}}
	g.fixture = newFixtureWithSlots(t, slots, Settings{}, func(ctx context.Context, r *exec.Run) (any, error) {
		g.update(func() { g.executed[r.Key().String()]++ })
		if execute == nil {
			return r.Invoke(ctx)
		}
		return execute(ctx, r)
	})

	g.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
		for i := range runs {
			key := runs[i].Key.String()
			g.update(func() { g.called[key]++ })

			result := success(&runs[i])
			if slow[key] == nil {
				result.Stop = result.Start + 1
				report([]programhost.Result{result})
				continue
			}

			for _, behind := range runs[i+1:] {
				report([]programhost.Result{{Run: behind.ID, Outcome: programhost.NotBegun}})
			}

			g.update(func() {
				g.running++
				g.peak = max(g.peak, g.running)
			})
			slow[key](func() { report([]programhost.Result{{Run: runs[i].ID, Outcome: programhost.Seceded}}) })
			g.update(func() { g.running-- })

			report([]programhost.Result{result})
			break
		}
		return nil
	}
	return g
}

func (g *groupFixture) update(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f()
}

// wantOnce waits for n tasks to succeed, and checks that each was executed and called once.
func (g *groupFixture) wantOnce(t *testing.T, n int) {
	t.Helper()

	for done := 0; done < n; {
		for _, e := range g.next(t) {
			switch e := e.(type) {
			case *state.Revoked:
				g.submit(e.Key.String())
			case *state.Done:
				done++
				if e.Failure != nil || e.Reschedule {
					t.Errorf("%+v", e)
				}
			}
		}
	}

	if len(g.called) != n || !maps.Equal(g.executed, g.called) || slices.Max(slices.Collect(maps.Values(g.called))) > 1 {
		t.Errorf("executed %v, called %v", g.executed, g.called)
	}
}

func takeSecond(func()) { <-time.After(time.Second) }

func TestGroup_SlowFunctionsUseAllSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := functions{}
		for _, k := range keys(12) {
			slow[k] = takeSecond
		}
		g := newGroupFixture(t, 3, slow, nil)

		start := time.Now()
		g.submitShort(keys(12)...)
		g.wantOnce(t, 12)

		if g.peak != 3 || time.Since(start) >= 5*time.Second {
			t.Errorf("up to %d functions ran concurrently, for %v", g.peak, time.Since(start))
		}
	})
}

// Each function waits for the other, whose Execute may also be late.
func TestGroup_FunctionWaitsForAnother(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			meet := make(chan struct{})
			slow := functions{"k0": func(func()) { meet <- struct{}{} }, "k1": func(func()) { <-meet }}
			g := newGroupFixture(t, 2, slow, func(ctx context.Context, r *exec.Run) (any, error) {
				if r.Key() == wire.StrKey("k1") {
					<-time.After(delay)
				}
				return r.Invoke(ctx)
			})

			g.submitShort(keys(6)...)
			g.wantOnce(t, 6)
		})
	}
}

// With one slot and one token, the child needs both.
func TestGroup_SecededFunctionLendsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g *groupFixture
		token := make(chan struct{}, 1)
		childRan := make(chan struct{})

		slow := functions{"child": func(func()) { close(childRan) }, "k3": takeSecond}
		slow["k1"] = func(secede func()) {
			secede()
			g.submit("child")
			<-childRan
		}

		g = newGroupFixture(t, 1, slow, func(ctx context.Context, r *exec.Run) (any, error) {
			token <- struct{}{}
			release := sync.OnceFunc(func() { <-token })
			defer release()
			defer r.AddSecedeHooks(&exec.SecedeHooks{Seceded: release})()

			return r.Invoke(ctx)
		})

		g.submitShort(keys(8)...)
		g.wantOnce(t, 9)
	})
}

func TestGroup_CancelWhileWaitingForSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		finish := make(chan struct{})
		defer close(finish)

		g := newGroupFixture(t, 1, functions{"slow": func(func()) { <-finish }},
			func(ctx context.Context, r *exec.Run) (any, error) {
				if r.Key() != wire.StrKey("slow") {
					<-time.After(time.Microsecond)
				}
				return r.Invoke(ctx)
			})

		runs := g.submitShort("slow", "cancelled", "closed")
		<-time.After(time.Second)

		runs[1].Cancel(context.Canceled)
		if d, ok := g.next(t)[0].(*state.Done); !ok || d.Key != runs[1].Key() || d.Failure == nil {
			t.Errorf("%+v", d)
		}

		g.Close(context.Canceled)
		synctest.Wait()
		if len(g.called) != 1 || runs[2].Context().Err() == nil {
			t.Errorf("called %v", g.called)
		}
	})
}

type crashError struct{}

func (crashError) Error() string            { return "crashed" }
func (crashError) Death() *wire.WorkerDeath { return &wire.WorkerDeath{} }

func TestGroup_OnlyCulpritSeesCrash(t *testing.T) {
	g := newGroupFixture(t, 1, nil, nil)
	g.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
		if slices.ContainsFunc(runs, func(r programhost.Run) bool { return r.Key == wire.StrKey("k2") }) {
			return crashError{}
		}
		for i := range runs {
			report([]programhost.Result{success(&runs[i])})
		}
		return nil
	}

	g.submitShort(keys(5)...)
	for _, e := range g.collect(t, 5) {
		if d, ok := e.(*state.Done); !ok || (d.Death != nil) != (d.Key == wire.StrKey("k2")) || g.executed[d.Key.String()] != 1 {
			t.Errorf("%+v", e)
		}
	}
}

func TestGroup_OnlyShortPrefixes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroupFixture(t, 1, functions{"long-0": takeSecond}, nil)
		numbered := func(prefix string, n int) (all []string) {
			for i := range n {
				all = append(all, fmt.Sprint(prefix, "-", i))
			}
			return all
		}

		g.submit(append(numbered("short", 200), numbered("long", 10)...)...)

		var givenBack []string
		for _, e := range g.collect(t, 210) {
			if r, ok := e.(*state.Revoked); ok && g.executed[r.Key.String()] == 0 {
				givenBack = append(givenBack, r.Key.String())
			}
		}
		if !slices.Equal(givenBack, numbered("long", 10)[1:]) {
			t.Errorf("given back before Execute: %v", givenBack)
		}

		if n := len(g.programHost.messages); n > 100 {
			t.Errorf("%d messages", n)
		}

		g.sender.short.add("short", time.Second)
		if credit := g.sender.short.byName["short"].credit; credit >= callsPerMember {
			t.Errorf("credit after a slow call is %d", credit)
		}
	})
}
