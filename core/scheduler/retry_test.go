package scheduler

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestRetry_RepeatsOutcomesOnlyForNamedClient(t *testing.T) {
	tests := map[string]struct {
		fields  []any
		repeats int
	}{
		"distributed.Client": {[]any{"keys", keysOf("a"), "client", "c"}, 2},
		"gdask.Client":       {[]any{"keys", keysOf("a")}, 0},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := start(t, func(o *Options) { // fake peers send no heartbeats
					o.GDaskWorkerTTL = -1
					o.ClientTTL = -1
				})
				w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
				c := newClient(t, s, "c")
				compute(w, c, "a")

				retry, err := wire.NewRequest("retry", test.fields...)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := dialAsDask(t, s).CallRaw(retry); err != nil {
					t.Fatal(err)
				}
				w.send(finish(next[*wire.ComputeTask](w)))
				next[*wire.KeyInMemory](c)

				<-time.After(time.Minute) // on the fake clock
				repeats := 0
				for len(c.got) > 0 {
					if _, ok := (<-c.got).(*wire.KeyInMemory); ok {
						repeats++
					}
				}
				if repeats != test.repeats {
					t.Errorf("outcome was repeated %d times, want %d", repeats, test.repeats)
				}
			})
		})
	}
}
