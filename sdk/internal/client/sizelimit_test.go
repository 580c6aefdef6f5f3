package client

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// A task that is too large for the scheduler fails on its own: tasks submitted with it
// still arrive, and the connection stays open.
func TestSubmit_TooLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{Wire: wire.Settings{Limits: wire.Limits{MaxHeaderBytes: 10_000}}})
		large := tasks("large")
		large[0].RunSpec = wire.StringOpaque(strings.Repeat("x", 20_000))

		first := c.Submit(Graph{Tasks: tasks("a")})
		second := c.Submit(Graph{Tasks: large})
		third := c.Submit(Graph{Tasks: tasks("b")})

		var tooLarge *wire.TooLargeError
		err := second[0].Exception(t.Context())
		if !errors.As(err, &tooLarge) || !strings.Contains(err.Error(), "task large of size 19.53 kiB") {
			t.Errorf("got %v", err)
		}

		for _, want := range []*Future{&first[0], &third[0]} {
			if g := receive[*wire.UpdateGraph](t, s); g.Tasks[0].Key != want.Key() {
				t.Errorf("the scheduler got %s, want %s", g.Tasks[0].Key, want.Key())
			}
		}
		if second[0].SubmitError() == nil {
			t.Error("other tasks could be submitted with a future that the scheduler does not know")
		}
	})
}

// A result that no worker can send is an error, but does not block other results.
func TestResult_TooLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		fs := c.Submit(Graph{Tasks: tasks("a", "large")})
		s.send(t, f.inMemory("a"), f.inMemory("large"))

		go func() {
			refusal := wire.FailureOf(errors.New("the value is too large"))
			f.request("get_data").response <- refusal // request for both keys
			f.request("get_data").response <- dataReply("a", 7)
			f.request("get_data").response <- refusal
			f.request("gather").response <- &wire.GetDataReply{Status: "error"}
		}()

		out, err := c.Gather(t.Context(), pointers(fs), false)
		if err != nil {
			t.Fatal(err)
		}
		if n, _, _ := msgp.ReadInt64Bytes(out[0].Value.Raw); n != 7 || out[0].Err != nil {
			t.Errorf("the other result is %v, %v", out[0].Value, out[0].Err)
		}
		if err := out[1].Err; err == nil || !strings.Contains(err.Error(), "cannot read the result of large") ||
			!strings.Contains(err.Error(), "too large") {
			t.Errorf("got %v", err)
		}
	})
}
