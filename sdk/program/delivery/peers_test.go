package delivery

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPeers_ForgetsOldTickets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Peers
		p.add(&share{}, "old", "older")

		<-time.After(ticketLifetime)
		recent := p.add(&share{}, "recent")

		<-time.After(time.Minute)
		p.add(&share{}, "new")

		if len(p.shares) != 2 || p.shares[shareKey{"recent", recent}] == nil {
			t.Errorf("serves %v, want the recent and the new file", p.shares)
		}
	})
}
