package suite

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/admission"
	admissionv1 "github.com/gdask/gdask/sdk/proto/gdask/admission/v1"
)

// admissionRules check the form of an admission plugin's decisions. Accepting and rejecting are both correct.
var admissionRules = []rule{
	{
		name:  "admit/kinds",
		check: with((*env).startConfigured, checkEveryKind),
		reason: "Admit must decide in time about every kind of request, including those of later releases, " +
			"and may only change the request's groups, to valid settings",
		hint: "only graphs and batches have groups, only a worker's request has a worker, and a parent may lack a sender; " +
			"reject with admission.Reject or the field rejection, not with an error",
	},
	{
		name:   "admit/concurrent",
		check:  with((*env).startConfigured, checkConcurrentAdmits),
		reason: "Admit must handle concurrent calls, each with up to 1,000 groups",
		hint:   "guard shared state with a lock, and avoid slow work for each group",
	},
}

func checkEveryKind(ctx context.Context, _ *env, p *plugin) error {
	kinds := []admission.RequestKind{
		admission.Graph, admission.Batch, admission.PickledGraph, admission.Run, admission.RunOnScheduler, admission.Upload,
		admission.Program, admission.RegisterPlugin, admission.Scatter, admission.Restrict, admission.RegisterWorker,
		"kind-of-a-later-release",
	}

	for _, kind := range kinds {
		if err := p.admit(ctx, sampleRequest(kind)); err != nil {
			return err
		}
	}

	nested := sampleRequest(admission.Graph)
	nested.Parent = &admission.Parent{} // its sender is unknown
	return p.admit(ctx, nested)
}

func checkConcurrentAdmits(ctx context.Context, _ *env, p *plugin) error {
	errs := make([]error, 8)
	var calls sync.WaitGroup
	for i := range errs {
		r := sampleRequest(admission.Graph)
		for len(r.Groups) < admission.MaxGroups {
			r.Groups = append(r.Groups, &admission.Group{Prefix: fmt.Sprint("step", len(r.Groups)), Runtime: "go", Count: 1})
			r.Count++
		}
		calls.Go(func() { errs[i] = p.admit(ctx, r) })
	}

	calls.Wait()
	return errors.Join(errs...)
}

// sampleRequest returns a typical request of a kind.
func sampleRequest(kind admission.RequestKind) *admission.Request {
	r := &admission.Request{Kind: kind, Operation: "conformance"}
	r.Sender.Authenticated = admission.Authenticated{Method: admission.ByToken, Host: "127.0.0.1"}

	switch kind {
	case admission.Graph:
		settings := admission.Settings{Priority: 1000, Resources: map[string]float64{"GPU": 1}, Retries: 2, TimeLimit: time.Hour}
		r.Count = 11
		r.Groups = []*admission.Group{
			{Prefix: "load", Runtime: "go", Count: 10},
			{Prefix: "train", Runtime: "python", Count: 1, Annotations: map[string]any{"tags": []any{"a", nil}}, Settings: settings},
		}
	case admission.Batch:
		r.Count = 3
		r.Command = []string{"echo", "{}"}
		r.Groups = []*admission.Group{{Prefix: "echo", Runtime: "command", Count: 3}}
	case admission.RegisterWorker:
		r.Worker = &admission.Worker{Name: "0", Address: "tcp://127.0.0.1:1", Runtimes: []string{"python"}, Threads: 1}
	default:
	}
	return r
}

// admit asks for a decision and checks its changes.
func (p *plugin) admit(ctx context.Context, r *admission.Request) error {
	ctx, cancel := withTimeout(ctx, "Admit")
	defer cancel()

	for _, g := range r.Groups {
		g.Steps = []string{g.Prefix}
	}

	request, err := admissionv1.NewRequest(r)
	if err != nil {
		return err
	}

	response, err := admissionv1.NewAdmissionClient(p.conn).Admit(ctx, request)
	if err == nil {
		err = response.Apply(r.Groups)
	}
	if err != nil {
		return fmt.Errorf("calling Admit for kind %q: %w", r.Kind, err)
	}

	isFinite := func(f float64) bool { return !math.IsNaN(f) && !math.IsInf(f, 0) }
	for _, g := range r.Groups {
		isValid := isFinite(g.Priority) && g.Retries >= 0
		for _, amount := range g.Resources {
			isValid = isValid && isFinite(amount) && amount >= 0
		}
		if !isValid {
			return fmt.Errorf("group %q got the settings %+v; numbers must be finite, and only the priority may be negative", g.Prefix, g.Settings)
		}
	}
	return nil
}
