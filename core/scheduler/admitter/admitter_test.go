package admitter

import (
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// peerOf returns a peer with the stages, and the events that it records.
func peerOf(stages ...admission.Stage) (*Peer, *[]status.Event) {
	events := new([]status.Event)
	a := New(stages, func(e status.Event) { *events = append(*events, e) })
	return &Peer{admitter: a, timedOut: map[int]timeouts{}}, events
}

func stage(name string, decide func(*admission.Request) error) admission.Stage {
	return admission.Stage{Name: name, Plugin: admission.Func(func(_ context.Context, r *admission.Request) error { return decide(r) })}
}

func changing(name string, change func(*admission.Group)) admission.Stage {
	return stage(name, func(r *admission.Request) error {
		for _, g := range r.Groups {
			change(g)
		}
		return nil
	})
}

func tasks(n int, prefixes ...string) []wire.TaskDef {
	defs := make([]wire.TaskDef, n)
	for i := range defs {
		defs[i].Key = wire.StrKey(fmt.Sprint(prefixes[i%len(prefixes)], "-", i))
	}
	return defs
}

func admit(t *testing.T, p *Peer, defs []wire.TaskDef) []wire.TaskDef {
	t.Helper()
	admitted, err := p.AdmitGraph(t.Context(), admission.Claimed{}, nil, defs)
	if err != nil {
		t.Fatal(err)
	}
	return admitted
}

func TestGraph_IsOneSmallRequest(t *testing.T) {
	var seen []string
	p, _ := peerOf(stage("spy", func(r *admission.Request) error {
		for _, g := range r.Groups {
			seen = append(seen, fmt.Sprint(g.Prefix, " ", g.Count, " of ", r.Count, " ", g.Annotations))
		}
		return nil
	}))

	defs := tasks(100_000, "load", "train")
	defs[0].Annotations, _ = wire.OpaqueOf(map[string]any{"team": "a", "retries": 3, "pickled": []byte("secret")})
	admit(t, p, defs)

	want := []string{"load 1 of 100000 map[pickled:<nil> team:a]", "train 50000 of 100000 map[]", "load 49999 of 100000 map[]"}
	if !reflect.DeepEqual(seen, want) {
		t.Errorf("got %q, want %q", seen, want)
	}
}

func TestGraph_StagesSeeEarlierChanges(t *testing.T) {
	p, events := peerOf(
		changing("route", func(g *admission.Group) {
			if g.Prefix == "train" {
				g.Resources["GPU"] = 1
			}
		}),
		changing("limit", func(g *admission.Group) {
			if g.Resources["GPU"] > 0 {
				g.Settings = admission.Settings{Priority: 2, Resources: g.Resources, Workers: []string{"w"}, Retries: 3, TimeLimit: time.Minute}
			}
		}))

	defs := tasks(4, "load", "train")
	admit(t, p, defs)
	admitted := admit(t, p, defs)

	if !reflect.DeepEqual(defs, tasks(4, "load", "train")) || !reflect.DeepEqual(admitted[2], defs[2]) {
		t.Errorf("the client's tasks, or those of another prefix, have changed: %+v, %+v", defs, admitted[2])
	}
	if d := admitted[3]; d.Resources["GPU"] != 1 || d.Priority != 2 || d.Workers[0] != "w" || d.Retries != 3 || d.Timeout != 60 {
		t.Errorf("got %+v", d)
	}
	if len(*events) != 2 || !strings.Contains((*events)[0].Text, "route changed resources from none to GPU=1") {
		t.Errorf("got %+v, want one event for each plugin", *events)
	}
}

func TestGraph_LimitsEachOfManyPriorities(t *testing.T) {
	p, _ := peerOf(changing("limit", func(g *admission.Group) { g.Priority = min(g.Priority, 5) }))
	for _, n := range []int{10, 3 * admission.MaxGroups} {
		defs := tasks(n, "train")
		for i := range defs {
			defs[i].Priority = float64(i)
		}

		for i, d := range admit(t, p, defs) {
			if d.Priority != min(float64(i), 5) {
				t.Fatalf("task %d of %d has priority %v", i, n, d.Priority)
			}
		}
	}
}

func TestGraph_EveryGroupIsSeen(t *testing.T) {
	defs := tasks(2*admission.MaxGroups+1, "train")
	for i := range defs {
		defs[i].Retries = i
	}

	p, _ := peerOf(stage("limit", func(r *admission.Request) error {
		if len(r.Groups) > admission.MaxGroups {
			t.Errorf("a request has %d groups", len(r.Groups))
		}
		if r.Groups[0].Retries == len(defs)-1 {
			return admission.Reject("too many retries")
		}
		return nil
	}))

	_, err := p.AdmitGraph(t.Context(), admission.Claimed{}, nil, defs)
	if err == nil || err.Error() != "rejected by admission plugin limit: too many retries" {
		t.Error(err)
	}
}

func TestFailure_LetsNothingThroughUnlessChosen(t *testing.T) {
	failures := map[string]admission.Stage{
		"it has exited":  stage("p", func(*admission.Request) error { return errors.New("it has exited") }),
		"panic":          stage("p", func(*admission.Request) error { panic("bug") }),
		"list of":        stage("p", func(r *admission.Request) error { r.Groups = nil; return nil }),
		"replaced":       changing("p", func(g *admission.Group) { g.Prefix = "other" }),
		"must be finite": changing("p", func(g *admission.Group) { g.Priority = math.NaN() }),
		"-1 retries":     changing("p", func(g *admission.Group) { g.Retries = -1 }),
		"the resource":   changing("p", func(g *admission.Group) { g.Resources["GPU"] = -1 }),
	}

	for reason, s := range failures {
		p, _ := peerOf(s)
		_, err := p.AdmitGraph(t.Context(), admission.Claimed{}, nil, tasks(1, "train"))
		if rejection, ok := errors.AsType[*admission.Error](err); !ok || !rejection.Unavailable || !strings.Contains(rejection.Reason, reason) {
			t.Errorf("got %v, want a failure with %q", err, reason)
		}

		s.AcceptOnFailure = true
		p, events := peerOf(s)
		admitted := admit(t, p, tasks(1, "train"))
		if !reflect.DeepEqual(admitted, tasks(1, "train")) || len(*events) != 1 || (*events)[0].Type != status.AdmissionSkipped {
			t.Errorf("%s: got %+v and the events %+v", reason, admitted, *events)
		}
	}
}

func TestRejection_HoldsWithAcceptOnFailure(t *testing.T) {
	s := stage("p", func(*admission.Request) error { return admission.Reject("no") })
	s.AcceptOnFailure = true

	p, _ := peerOf(s)
	_, err := p.Admit(t.Context(), &admission.Request{Kind: admission.Run})
	if !reflect.DeepEqual(err, &admission.Error{Plugin: "p", Reason: "no"}) {
		t.Error(err)
	}
}

func TestSilence_CostsQueuedMessagesTwoTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ignoresContext := make(chan struct{})
		p, _ := peerOf(stage("p", func(*admission.Request) error { <-ignoresContext; return nil }))

		start := time.Now()
		for range 100 {
			_, err := p.Admit(t.Context(), &admission.Request{Kind: admission.Run})
			if err == nil || !strings.Contains(err.Error(), "within 10s") {
				t.Fatal(err)
			}
		}
		if waited := time.Since(start); waited >= 3*admission.DefaultTimeout {
			t.Errorf("waited for %v", waited)
		}

		close(ignoresContext)
		<-time.After(skipAfterTimeout)
		admit(t, p, tasks(1, "train"))
	})
}

// The old plugin accepts on failure, and fails only because the reload has stopped it.
func TestSetStages_InterruptedRequestGoesToNewStages(t *testing.T) {
	var p *Peer
	old := stage("old", func(*admission.Request) error {
		p.admitter.SetStages([]admission.Stage{stage("new", func(*admission.Request) error { return admission.Reject("no") })})
		return errors.New("it has exited")
	})
	old.AcceptOnFailure = true
	p, _ = peerOf(old)

	_, err := p.Admit(t.Context(), &admission.Request{Kind: admission.Run})
	if rejection, ok := errors.AsType[*admission.Error](err); !ok || rejection.Plugin != "new" {
		t.Errorf("got %v", err)
	}
}

func TestSetStages_PickledGraphsAreAskedAboutAgain(t *testing.T) {
	accepting := stage("all", func(*admission.Request) error { return nil })
	p, _ := peerOf(accepting)
	if _, err := p.Admit(t.Context(), &admission.Request{Kind: admission.PickledGraph}); err != nil || !p.MayUnpickle() {
		t.Fatalf("pickled graphs were not accepted: %v", err)
	}

	p.admitter.SetStages([]admission.Stage{accepting})
	before := p.MayUnpickle()
	admit(t, p, tasks(1, "load"))
	if before || p.MayUnpickle() {
		t.Error("the decision of the old stages still counts")
	}
}
