package admitter

import (
	"testing"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/admission"
)

func TestLineage_UnknownSenderStaysUnknown(t *testing.T) {
	p, _ := peerOf(changing("accept", func(*admission.Group) {}))
	first := ParentOf(state.ParentTask{})
	child := ParentOf(state.ParentTask{Lineage: p.Lineage(admission.Claimed{Client: "worker"}, first)})
	if first.Sender != nil || child.Sender != nil {
		t.Errorf("got the senders %+v and %+v", first.Sender, child.Sender)
	}
}

func TestLineage_StoredFormIsReadable(t *testing.T) {
	p := ParentOf(state.ParentTask{Lineage: `{"sender":{"Authenticated":{"User":"ann"}},"annotations":{"project":"a"}}`})
	if p.Sender.Authenticated.User != "ann" || p.Annotations["project"] != "a" {
		t.Errorf("got %+v", p)
	}
}

func TestPrincipal_IsTheStrongestIdentity(t *testing.T) {
	for _, c := range []struct {
		who              admission.Authenticated
		isSchedulersUser bool
		want             string
	}{
		{admission.Authenticated{Certificate: "guest", Host: "::1"}, true, "certificate guest"},
		{admission.Authenticated{User: "root"}, true, "scheduler"},
		{admission.Authenticated{User: "ann", Host: "::1"}, false, "user ann"},
		{admission.Authenticated{Host: "::1"}, false, "localhost"},
		{admission.Authenticated{}, false, "localhost"},
		{admission.Authenticated{Host: "192.0.2.1"}, false, "host 192.0.2.1"},
	} {
		if got := principalOf(c.who, c.isSchedulersUser); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
