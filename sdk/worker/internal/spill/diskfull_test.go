package spill

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// When memory stays full, operators need to see that the disk is the cause.
func TestProblem_FullDiskClearsOnWrite(t *testing.T) {
	var events []state.Event
	s := New(Settings{
		Dir:      t.TempDir(),
		MaxBytes: 1000,
		Logger:   hclog.NewNullLogger(),
		Post:     func(e state.Event) { events = append(events, e) },
	})

	for _, c := range []struct {
		bytes   int
		problem string
	}{{100, ""}, {10_000, "max-spill"}, {100, ""}} {
		s.spill(&state.Spill{Key: wire.StrKey("x"), Data: noise(c.bytes), Type: "[]uint8"})
		if got := s.Problem(); (got == "") != (c.problem == "") || !strings.Contains(got, c.problem) {
			t.Errorf("after %d bytes the problem is %q", c.bytes, got)
		}
	}

	if len(events) != 3 {
		t.Errorf("%d events", len(events))
	}
}
