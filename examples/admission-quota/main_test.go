package main

import (
	"errors"
	"testing"

	"github.com/gdask/gdask/sdk/admission"
)

func configured(t *testing.T, config string) admission.Plugin {
	t.Helper()

	if err := class.Configure([]byte(config)); err != nil {
		t.Fatal(err)
	}

	p, err := class.Plugin()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestQuota_LimitsPriorities(t *testing.T) {
	const limits = `{"max-priority": 0, "certificates": {"team": 5}, "users": {"ann": 7, "root": 100}}`
	for _, c := range []struct {
		config string
		sender admission.Authenticated
		want   float64
	}{
		{"", admission.Authenticated{User: "ann"}, 10},
		{limits, admission.Authenticated{}, 0},
		{limits, admission.Authenticated{User: "ann"}, 7},
		{limits, admission.Authenticated{User: "root"}, 10},
		{limits, admission.Authenticated{Certificate: "team", User: "ann"}, 5},
	} {
		g := &admission.Group{Priority: 10}
		r := &admission.Request{Kind: admission.Graph, Sender: admission.Sender{Authenticated: c.sender}, Groups: []*admission.Group{g}}
		if err := configured(t, c.config).Admit(t.Context(), r); err != nil || g.Priority != c.want {
			t.Errorf("%+v: got %v, %v", c, g.Priority, err)
		}
	}
}

func TestQuota_FollowsTheParentsSender(t *testing.T) {
	p := configured(t, `{"max-priority": 1, "users": {"ann": 7, "root": 100}}`)
	for want, sender := range map[float64]*admission.Sender{7: {Authenticated: admission.Authenticated{User: "ann"}}, 1: nil} {
		g := &admission.Group{Priority: 10}
		r := &admission.Request{Kind: admission.Graph, Parent: &admission.Parent{Sender: sender}, Groups: []*admission.Group{g}}
		r.Sender.Authenticated.User = "root"

		if err := p.Admit(t.Context(), r); err != nil || g.Priority != want {
			t.Errorf("%+v: got %v, %v", sender, g.Priority, err)
		}
	}
}

func TestQuota_RequiresWorkerClasses(t *testing.T) {
	r := &admission.Request{Kind: admission.RegisterWorker, Worker: &admission.Worker{Classes: []string{"audit", "gpu"}}}
	for config, rejects := range map[string]bool{
		"":                                       false,
		`{"worker-classes": ["gpu", "audit"]}`:   false,
		`{"worker-classes": ["audit", "cache"]}`: true,
	} {
		err := configured(t, config).Admit(t.Context(), r)
		if _, rejected := errors.AsType[*admission.Error](err); rejected != rejects {
			t.Errorf("%s: got %v", config, err)
		}
	}
}
