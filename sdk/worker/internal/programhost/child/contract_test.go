package child

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// contractExample returns the example request and response bodies for op from CONTRACT.md.
func contractExample(t *testing.T, op string) (request, response any) {
	t.Helper()

	page, err := os.ReadFile("../../../../programhost/CONTRACT.md")
	if err != nil {
		t.Fatal(err)
	}

	_, section, _ := strings.Cut(string(page), "\n#### `"+op+"`\n")
	_, example, _ := strings.Cut(section, "\n```json\n")
	d := json.NewDecoder(strings.NewReader(example))
	d.UseNumber()

	var messages [2]struct {
		ID   int
		Body any
	}
	if err := d.Decode(&messages[0]); err != nil {
		t.Fatalf("%s: %v", op, err)
	}

	if messages[0].ID != 0 {
		if err := d.Decode(&messages[1]); err != nil {
			t.Fatalf("%s: %v", op, err)
		}
	}

	return messages[0].Body, messages[1].Body
}

// encodeExample encodes a JSON example, restoring the intended number and byte types.
func encodeExample(t *testing.T, v any) wire.Opaque {
	t.Helper()
	o, err := wire.OpaqueOf(withoutJSON(t, v))
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func withoutJSON(t *testing.T, v any) any {
	t.Helper()

	var err error
	switch v := v.(type) {
	case json.Number:
		var n int64
		if n, err = v.Int64(); err == nil {
			return n
		}
	case []any:
		for i := range v {
			v[i] = withoutJSON(t, v[i])
		}
	case map[string]any:
		for name, x := range v {
			v[name] = withoutJSON(t, x)
			if name == hook.CallField || name == hook.PluginField {
				v[name], err = base64.StdEncoding.DecodeString(x.(string))
			}
		}
	}

	if err != nil {
		t.Fatal(err)
	}

	return v
}

// decodeExample is the inverse of encodeExample. It returns values in the form produced
// by JSON decoding.
func decodeExample(t *testing.T, o wire.Opaque) any {
	t.Helper()

	if o.IsNil() {
		return nil
	}

	var text bytes.Buffer
	if _, err := msgp.UnmarshalAsJSON(&text, o.Raw); err != nil {
		t.Fatal(err)
	}

	d := json.NewDecoder(&text)
	d.UseNumber()

	var v any
	if err := d.Decode(&v); err != nil {
		t.Fatal(err)
	}
	return v
}

// The example requests in the contract produce the documented responses.
func TestContract_HostRequests(t *testing.T) {
	calls := make(chan string, 10)
	started := make(chan struct{})
	goOn := make(chan struct{})
	w := startProgramHost(t, map[string]any{
		"double":  func(n int) int { return 2 * n },
		"counter": func(n int) *counter { return &counter{n, make(chan struct{})} },
		"watch":   func() hook.WorkerPlugin { return &follower{calls} },
		"sum": func() {
			close(started)
			<-goOn
		},
	})

	create := w.run("counter", 5)
	create.Key = wire.StrKey("counter-1")

	create.Actor = true
	if r := w.result(create); !r.Kept {
		t.Fatalf("got %+v", r)
	}
	if ref := fetch[actor.Ref](w, create.ID); ref != (actor.Ref{Key: create.Key, Address: "tcp://127.0.0.1:1", Type: "*child.counter"}) {
		t.Errorf("the reference to the actor is %+v", ref)
	}

	sum := w.run("sum")
	sum.Key = wire.StrKey("sum")
	w.send(w.work, &programhost.ToHost{Runs: []programhost.Run{sum}})
	<-started

	for _, op := range []string{
		programhost.OpRun, programhost.OpActorExecute, programhost.OpActorAttribute, programhost.OpPluginAdd, programhost.OpTransitions,
		programhost.OpPluginRemove, programhost.OpCallStack, programhost.OpCollectGarbage,
	} {
		request, want := contractExample(t, op)
		body := encodeExample(t, request)
		if op == programhost.OpTransitions {
			w.send(w.control, &programhost.ToHost{Request: &programhost.Request{Op: op, Body: body}})
			for _, want := range []string{"setup", "sum ready executing", "sum executing memory"} {
				if got := <-calls; got != want {
					t.Errorf("the plugin got the call %q, want %q", got, want)
				}
			}
			continue
		}

		response, err := w.request(op, body)
		got := decodeExample(t, response)
		if op == programhost.OpCallStack { // the example's frames are from another language
			for _, stacks := range []any{got, want} {
				lines, _ := stacks.(map[string]any)["sum"].([]any)
				if len(lines) == 0 || reflect.TypeOf(lines[0]) != reflect.TypeFor[string]() || len(stacks.(map[string]any)) != 1 {
					t.Errorf("the stacks are %v", stacks)
				}
			}
			continue
		}

		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("the answer to %s is %v, %v, and the contract says %v", op, got, err, want)
		}
	}

	close(goOn)
	w.finalResults(1)
}

// The program host sends the requests documented in the contract and accepts the
// documented responses.
func TestContract_WorkerRequests(t *testing.T) {
	w := startProgramHost(t, map[string]any{"ask": func(ctx context.Context) (string, error) {
		worker := hook.HostFrom[hook.Worker](ctx)
		worker.Logger().Warn("disk is nearly full")
		err := worker.LogEvent("news", map[string]int{"done": 3})
		return worker.Keys()[1].String() + " " + worker.Status(), err
	}})

	run := w.run("ask")
	w.send(w.work, &programhost.ToHost{Runs: []programhost.Run{run}})

	for _, op := range []string{programhost.OpLog, programhost.OpLogEvent, programhost.OpKeys, programhost.OpIdentity} {
		want, response := contractExample(t, op)
		r := w.nextRequest(op)
		if got := decodeExample(t, r.Body); !reflect.DeepEqual(got, want) {
			t.Errorf("the body of %s is %v, and the contract says %v", op, got, want)
		}
		if r.ID != 0 {
			w.send(w.control, &programhost.ToHost{Answer: &programhost.Answer{ID: r.ID, Body: encodeExample(t, response)}})
		}
	}

	if r := w.finalResults(1)[run.ID]; r.Outcome != "" || decode[string](t, r.Value) != "x running" {
		t.Errorf("got %+v", r)
	}
}
