package wire

import "testing"

// The peer receives the request on a pooled connection and hangs up. Only requests that
// are safe to repeat are retried.
func TestCallOnce_NoRetry(t *testing.T) {
	withFakeTime(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			call func(*Pool) error
			runs int
		}{
			"CallRaw": {func(p *Pool) error {
				_, err := p.CallRaw(t.Context(), "a", &UnknownMsg{Name: "work"})
				return err
			}, 2},
			"CallOnce": {func(p *Pool) error {
				_, err := p.CallOnce(t.Context(), "a", &UnknownMsg{Name: "work"})
				return err
			}, 1},
		} {
			runs := 0
			p := newNetwork(t, func(a string, conn *Conn, m Msg) bool {
				if m.Op() != "work" {
					return echo(a, conn, m)
				}
				runs++
				return false
			}).pool(t, 0)
			if err := ping(t.Context(), p, "a"); err != nil {
				t.Fatal(err)
			}
			if err := c.call(p); err == nil || runs != c.runs {
				t.Errorf("%s: the peer ran it %d times, want %d; %v", name, runs, c.runs, err)
			}
		}
	})
}
