package client

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/wire"
)

// The value of "a" cannot be encoded: its worker fails every request for it, while the
// scheduler keeps reporting that the worker has the result.
func TestResult_Unencodable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		fs := pointers(c.Submit(Graph{Tasks: tasks("a", "b")}))
		receive[*wire.UpdateGraph](t, s)
		s.send(t, f.inMemory("a"), f.inMemory("b"))
		over := make(chan struct{})
		defer close(over)

		f.wg.Go(func() {
			for {
				select {
				case <-over:
					return
				case call := <-f.calls:
					m, asksWorker := call.msg.(*wire.GetData)
					switch {
					case !asksWorker:
						call.response <- map[string]any{"status": "error", "keys": []any{"a"}}
					case slices.Contains(m.Keys, wire.StrKey("a")):
						call.response <- wire.FailureOf(errors.New("cannot be encoded"))
					default:
						call.response <- dataReply("b", 2)
					}
				case m := <-s.received:
					if r, ok := m.(*wire.ReportKey); ok && r.Key == wire.StrKey("a") {
						s.send(t, f.inMemory("a"))
					}
				}
			}
		})

		out, err := c.Gather(t.Context(), fs, false)
		if err != nil || out[0].Err == nil || !strings.Contains(out[0].Err.Error(), "cannot be encoded") || out[1].Err != nil {
			t.Errorf("got %+v, %v", out, err)
		}
		if _, err := c.Gather(t.Context(), fs, true); err == nil || !strings.Contains(err.Error(), "cannot be encoded") {
			t.Errorf("the first error is %v", err)
		}
	})
}
