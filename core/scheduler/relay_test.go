package scheduler

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/wire"
)

func TestRelay_CarriesCallsAndNamesPair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		d1, _ := serveData(t, s, nil)
		d2, _ := serveData(t, s, nil)
		from, to := d1.l.ContactAddress(), d2.l.ContactAddress()

		pool := wire.NewPool(func(ctx context.Context, address string) (net.Conn, error) {
			if address == to {
				return nil, syscall.ECONNREFUSED
			}
			return s.dial(ctx, address)
		}, s.options.Wire, 0)
		pool.UseRelay(wire.Relay{Scheduler: s.Address(), From: from, Logger: hclog.NewNullLogger()})
		defer pool.Close()

		text := strings.Repeat("0123456789", 20_000)
		echo, _ := wire.NewRequest("echo", "text", text)
		reply, err := pool.CallRaw(t.Context(), to, echo)
		if err != nil || !bytes.Contains(reply.Raw, []byte(text)) {
			t.Fatalf("got %d bytes, %v", len(reply.Raw), err)
		}

		<-time.After(2 * time.Second)
		got := fmt.Sprintf("%s", mustRequest(t, s, "status"))
		if !strings.Contains(got, "broken-link") || !strings.Contains(got, from+") cannot reach worker name of "+to) {
			t.Errorf("status: %s", got)
		}
	})
}

func TestRelay_OnlyToWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		_, err := request(t, s, wire.RelayOp, "worker", s.Address())
		if err == nil || !strings.Contains(err.Error(), "no worker") {
			t.Errorf("got %v", err)
		}
	})
}

func TestRelay_BlockedWithEquivalents(t *testing.T) {
	for _, op := range []string{wire.RelayOp, "proxy", "broadcast", "gather", "scatter"} {
		synctest.Test(t, func(t *testing.T) {
			s := start(t, func(o *Options) { o.BlockedHandlers = []string{op} })
			d, _ := serveData(t, s, nil)
			_, err := request(t, s, wire.RelayOp, "worker", d.l.ContactAddress())
			if err == nil || !strings.Contains(err.Error(), "'"+op+"' handler") {
				t.Errorf("%s: got %v", op, err)
			}
		})
	}
}

func TestRelay_KeepsPythonBan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(o *Options) { o.Programs.Senders = "nobody" })
		d, _ := serveData(t, s, nil)
		_, err := request(t, s, wire.RelayOp, "worker", d.l.ContactAddress())
		if err == nil || !strings.Contains(err.Error(), "programs.senders") {
			t.Errorf("got %v", err)
		}
	})
}
