package client

import (
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
)

// offered waits for a program offer and accepts it.
func (f *fakeScheduler) offered() *delivery.Offer {
	f.t.Helper()

	r := f.request("program_offer")
	whole, err := wire.MapOf(r.msg)
	offer := new(delivery.Offer)
	if err == nil {
		err = wire.DecodeBody(whole, offer)
	}
	if err != nil {
		f.t.Fatal(err)
	}

	r.response <- &delivery.OfferReply{}
	return offer
}

func TestPrograms_OfferedOnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id, err := program.Provide("script", []byte("#!/bin/sh\n"))
		if err != nil {
			t.Fatal(err)
		}

		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		if err := s.conn.SendBatch([]wire.Msg{&delivery.Wanted{Program: id}}); err != nil {
			t.Fatal(err)
		}
		if o := f.offered(); o.Client != c.ID() || o.Program != id || len(o.Executables) != 1 ||
			o.Executables[0].Name != "script" || o.Leaving {
			t.Errorf("the client offers %+v", o)
		}

		if err := s.conn.SendBatch([]wire.Msg{&delivery.Wanted{Program: "another"}}); err != nil {
			t.Fatal(err)
		}
		if o := f.offered(); o.Program != "another" || len(o.Executables) != 0 {
			t.Errorf("the client offers %+v", o)
		}
	})
}

func TestPrograms_TasksOutliveClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		for _, outlives := range []bool{false, true} {
			c, s := f.dial(Settings{})
			graph := Graph{Tasks: tasks("a", "b"), Program: "one"}
			graph.Tasks[1].Program = "two"

			fs := c.Submit(graph)
			if outlives {
				c.FireAndForget(&fs[0])
				s.send(t, &wire.MessagesConfirmed{Received: 2})
			}

			closed := make(chan error, 1)
			go func() { closed <- c.Close(t.Context()) }()

			for _, want := range []string{"one", "two"} {
				if !outlives {
					break // an extra request would fail the test's next expectation
				}
				if o := f.offered(); o.Program != want || !o.Leaving {
					t.Errorf("the client offers %+v, want %s", o, want)
				}
			}

			if err := <-closed; err != nil {
				t.Error(err)
			}
		}
	})
}
