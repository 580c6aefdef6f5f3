package scheduler

import (
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/wire"
)

func TestProxy_AnswersActorCallBeforeRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		l, err := s.options.Transports.Listen(t.Context(), "tcp://127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Close() }()
		newWorker(t, s, l.ContactAddress(), 1)

		done := make(chan any, 1)
		go func() {
			call := message.OrderedMap{{"op", "actor_execute"}, {"actor", "a"}}
			response, _ := request(t, s, "proxy", "worker", l.ContactAddress(), "msg", call)
			done <- response
		}()

		synctest.Wait()
		suspend(t, s)
		response, _ := (<-done).(map[string]any)
		if response["status"] != "error" {
			t.Errorf("got %v", response)
		}
	})
}

func TestBroadcast_AnswersRunBeforeRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		l, err := s.options.Transports.Listen(t.Context(), "tcp://127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Close() }()
		newWorker(t, s, l.ContactAddress(), 1)

		done := make(chan error, 1)
		go func() {
			_, err := request(t, s, "broadcast", "msg", message.OrderedMap{{"op", "run"}}, "on_error", "return_pickle")
			done <- err
		}()

		synctest.Wait()
		suspend(t, s)
		if err := <-done; err != nil {
			t.Errorf("clients would repeat the request after: %v", err)
		}
	})
}

func TestProxy_RepeatsNumberedCallAfterNewRegistration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		hasReturned := make(chan struct{})
		address := servePeer(t, s, func(string) any {
			<-hasReturned
			return message.OrderedMap{{"status", "OK"}}
		})
		registration := &wire.RegisterWorker{Address: address, Status: "running", NThreads: 1, ServerID: "1"}
		register(t, s, registration)

		done := make(chan error, 1)
		go func() {
			call := message.OrderedMap{{"op", "actor_execute"}, {"actor", "a"}, {"gdask_lane", "l"}, {"gdask_number", 1}}
			_, err := request(t, s, "proxy", "worker", address, "msg", call)
			done <- err
		}()

		synctest.Wait()
		register(t, s, registration)
		synctest.Wait()
		close(hasReturned)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
