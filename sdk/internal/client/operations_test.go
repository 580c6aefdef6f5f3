package client

import (
	"encoding/json"
	"maps"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// sharedRules returns the table that the Python client is tested against too.
func sharedRules(t *testing.T) map[string]rule {
	t.Helper()

	data, err := os.ReadFile("testdata/operations.json")
	if err != nil {
		t.Fatal(err)
	}

	var table struct {
		Operations map[string]struct {
			Follows, Repeat string
			Reports         bool
		}
	}
	if err := json.Unmarshal(data, &table); err != nil {
		t.Fatal(err)
	}

	barriers := map[string]barrier{"stream": wholeStream, "withdrawals": withdrawals, "nothing": noBarrier}
	repetitions := map[string]repetition{"always": repeatAlways, "reconnect": repeatAfterReconnect, "never": repeatNever}
	rules := map[string]rule{}
	for op, row := range table.Operations {
		follows, isBarrier := barriers[row.Follows]
		repeat, isRepetition := repetitions[row.Repeat]
		if !isBarrier || !isRepetition {
			t.Fatalf("%s has an unknown value: %+v", op, row)
		}
		rules[op] = rule{follows: follows, repeat: repeat, reports: row.Reports}
	}
	return rules
}

func TestOperations_EqualSharedTable(t *testing.T) {
	unlisted := maps.Clone(operations)
	for op, want := range sharedRules(t) {
		if got, ok := operations[op]; !ok || got != want {
			t.Errorf("%s has the rule %+v (listed: %t), want %+v", op, got, ok, want)
		}
		delete(unlisted, op)
	}
	if len(unlisted) > 0 {
		t.Errorf("testdata/operations.json lacks %v", unlisted)
	}
}

// ruleRun is a client whose scheduler handles and saves the stream only when the test says so.
type ruleRun struct {
	t        *testing.T
	f        *fakeScheduler
	c        *Client
	stream   *fakeStream
	received int64      // messages that the scheduler has handled
	saved    int64      // messages that it has confirmed
	done     chan error // outcome of the latest request
}

func newRuleRun(t *testing.T) *ruleRun {
	r := &ruleRun{t: t, f: newFakeScheduler(t), done: make(chan error, 1)}
	start := epoch("x", 1)
	start.Generations = true
	r.f.waitForStatus(start)

	r.c, r.stream = r.f.dial(Settings{Heartbeat: time.Hour})
	receive[*wire.ResumeClient](t, r.stream)
	r.stream.send(t, &wire.ClientResumed{})
	synctest.Wait()
	return r
}

func eachOperation(t *testing.T, test func(r *ruleRun, op string, want rule)) {
	rules := sharedRules(t)
	rules["unknown"] = rule{follows: withdrawals, repeat: repeatNever}

	for op, want := range rules {
		t.Run(op, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(newRuleRun(t), op, want) })
		})
	}
}

func (r *ruleRun) call(op string) {
	go func() {
		_, err := r.c.Call(r.t.Context(), op)
		r.done <- err
	}()
}

// isSent reports whether a request is waiting for its response.
func (r *ruleRun) isSent() bool {
	synctest.Wait()
	return len(r.f.calls) > 0
}

func (r *ruleRun) handleStream() {
	for synctest.Wait(); len(r.stream.received) > 0; synctest.Wait() {
		switch m := (<-r.stream.received).(type) {
		case *wire.ConfirmMessages:
			continue
		case *wire.ClientGeneration:
			r.stream.send(r.t, m)
		}
		r.received++
	}
}

func (r *ruleRun) saveStream() {
	r.handleStream()
	r.saved = r.received
	r.stream.send(r.t, &wire.MessagesConfirmed{Received: r.saved})
	synctest.Wait()
}

// reconnect continues with a scheduler that has only the saved messages.
func (r *ruleRun) reconnect() {
	_ = r.stream.conn.Close()
	r.stream = <-r.f.streams
	r.received = r.saved
	receive[*wire.ResumeClient](r.t, r.stream)
	r.stream.send(r.t, &wire.ClientResumed{Known: true, Received: r.saved})
	synctest.Wait()
}

// finish responds to the request if it is sent, and returns its outcome.
func (r *ruleRun) finish(op string) error {
	r.saveStream()
	if r.isSent() {
		r.f.request(op).response <- true
	}
	r.saveStream()
	return <-r.done
}

// expectWait checks whether the request waits until the stream is saved, and completes it.
func (r *ruleRun) expectWait(op, earlier string, want bool) {
	r.t.Helper()

	sentFirst := r.isSent()
	r.handleStream()
	if sentUnsaved := r.isSent(); sentFirst == want || sentUnsaved == want {
		r.t.Errorf("%s was sent before %s was handled: %t, and saved: %t; want %t", op, earlier, sentFirst, sentUnsaved, !want)
	}
	if err := r.finish(op); err != nil {
		r.t.Error(err)
	}
}

func TestCall_FollowsStreamByRule(t *testing.T) {
	eachOperation(t, func(r *ruleRun, op string, want rule) {
		futures := r.c.Submit(Graph{Tasks: tasks("x", "y")})
		r.call(op)
		r.expectWait(op, "a submission", want.follows == wholeStream)

		r.call(op)
		r.expectWait(op, "an idle stream", false)

		ReleaseAll(futures[1:])
		r.call(op)
		r.expectWait(op, "a release", want.follows == wholeStream)

		r.c.Cancel(pointers(futures[:1]), false)
		r.call(op)
		r.expectWait(op, "a cancellation", want.follows != noBarrier)

		_ = r.c.Variable("v").Delete()
		r.call(op)
		r.expectWait(op, "a deletion", want.follows != noBarrier)

		futures = r.c.Submit(Graph{Tasks: tasks("z")})
		defer ReleaseAll(futures)
		_ = r.stream.conn.Close()
		synctest.Wait()
		r.call(op)
		synctest.Wait()
		r.reconnect()
		r.expectWait(op, "a resent message", want.follows != noBarrier)
	})
}

func TestCall_RepeatsByRule(t *testing.T) {
	eachOperation(t, func(r *ruleRun, op string, want rule) {
		restart, _ := wire.NewRequest(wire.RestartsOp)
		for _, fault := range []struct {
			name    string
			inject  func()
			repeats bool
		}{
			{"a reconnect", r.reconnect, want.repeat != repeatNever},
			{"a planned restart", func() {
				r.stream.send(r.t, restart)
				r.reconnect()
			}, true},
			{"a broken pooled connection", func() { <-time.After(2 * noticeTimeout) }, want.repeat == repeatAlways},
		} {
			r.call(op)
			r.saveStream()
			first := r.f.request(op)
			first.response <- hangUp{}
			synctest.Wait()
			fault.inject()

			if err := r.finish(op); (err == nil) != fault.repeats {
				r.t.Errorf("after %s, the outcome is %v; want a repetition: %t", fault.name, err, fault.repeats)
			}
		}
	})
}

func TestCall_SurvivesBrokenIdleConnection(t *testing.T) {
	eachOperation(t, func(r *ruleRun, op string, _ rule) {
		r.call("echo")
		if err := r.finish("echo"); err != nil {
			r.t.Fatal(err)
		}

		r.f.mu.Lock()
		idle := r.f.conns[len(r.f.conns)-1]
		r.f.mu.Unlock()
		_ = idle.Close()

		r.call(op)
		if err := r.finish(op); err != nil {
			r.t.Error(err)
		}
	})
}

func TestCall_AwaitsReportsByRule(t *testing.T) {
	eachOperation(t, func(r *ruleRun, op string, want rule) {
		for _, response := range []any{true, map[string]any{"status": "uncaught-error", "text": "refused"}} {
			r.call(op)
			r.saveStream()
			r.f.request(op).response <- response
			synctest.Wait()

			if waits := len(r.done) == 0; waits != want.reports {
				r.t.Errorf("waits for reports after the response %v: %t, want %t", response, waits, want.reports)
			}
			r.handleStream()
			<-r.done
		}
	})
}

func TestCallRepeatable_FollowsResentMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRuleRun(t)
		futures := r.c.Submit(Graph{Tasks: tasks("x")})
		defer ReleaseAll(futures)

		go func() {
			_, err := r.c.CallRepeatable(t.Context(), "broadcast")
			r.done <- err
		}()
		r.f.request("broadcast").response <- hangUp{}
		r.reconnect()
		r.expectWait("broadcast", "a resent message", true)
	})
}

func TestPerform_FollowsStreamByRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRuleRun(t)
		for op := range needsID {
			_ = r.c.Variable("v").Delete()
			go func() {
				_, err := r.c.callNow(t.Context(), op)
				r.done <- err
			}()
			r.expectWait(op, "a deletion", operations[op].follows != noBarrier)
		}

		futures := r.c.Submit(Graph{Tasks: tasks("x")})
		go func() { r.done <- r.c.Variable("v").Set(t.Context(), Entry{Future: &futures[0]}) }()
		r.expectWait("variable_set", "its future's submission", true)
	})
}
