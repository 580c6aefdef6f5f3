package programhost

import (
	"net"
	"reflect"
	"testing"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// Frames must stay attached to the right run and input.
func TestMessages_RoundTrip(t *testing.T) {
	var large [3]wire.Opaque
	for i := range large {
		var err error
		if large[i], err = task.EncodeValue(make([]byte, 100_000+i)); err != nil {
			t.Fatal(err)
		}
	}

	call := wire.StringOpaque("call")
	toHost := &ToHost{
		Release: []uint64{3},
		Runs: []Run{
			{
				ID:     7,
				Key:    wire.StrKey("a"),
				Call:   large[0],
				Inputs: []Input{{Key: wire.StrKey("x"), Handle: 1, Value: large[1]}, {Key: wire.StrKey("y"), Handle: 2}},
			},
			{
				ID:          8,
				Key:         wire.StrKey("b"),
				Call:        call,
				Annotations: wire.StringOpaque("note"),
				Timeout:     1.5,
				Priority:    []float64{1, 2},
			},
		},
		Request: &Request{ID: 9, Op: "call_stack", Body: large[2]},
		Stop:    &Stop{Patience: 2},
	}

	toWorker := &ToWorker{
		Results: []Result{
			{Run: 7, Value: large[0], Start: 1, Stop: 2},
			{Run: 8, Outcome: Failed, Failure: &Failure{Text: "no", Exception: large[1]}},
		},
		Values: []Value{{Value: large[2]}, {Error: "gone"}},
		Hello:  &Hello{Connection: ControlConnection, Functions: []Function{{Name: "f"}}},
	}

	a, b := net.Pipe()
	worker := wire.NewPlainConn(a, wire.Settings{})
	programHost := wire.NewPlainConn(b, wire.Settings{})
	defer worker.Close()
	defer programHost.Close()

	sent := make(chan error, 2)
	go func() {
		sent <- worker.SendValue(toHost)
		sent <- programHost.SendValue(toWorker)
	}()

	var gotHost ToHost
	if err := programHost.RecvValue(&gotHost); err != nil {
		t.Fatal(err)
	}

	var gotWorker ToWorker
	if err := worker.RecvValue(&gotWorker); err != nil {
		t.Fatal(err)
	}

	for range 2 {
		if err := <-sent; err != nil {
			t.Fatal(err)
		}
	}

	for i, o := range []wire.Opaque{
		gotHost.Runs[0].Call, gotHost.Runs[0].Inputs[0].Value, gotHost.Request.Body,
		gotWorker.Results[0].Value, gotWorker.Results[1].Failure.Exception, gotWorker.Values[0].Value,
	} {
		v, err := task.DecodeValue(o, reflect.TypeFor[[]byte]())
		if want := 100_000 + []int{0, 1, 2, 0, 1, 2}[i]; err != nil || len(v.([]byte)) != want {
			t.Errorf("value %d has %T and %v, want %d bytes", i, v, err, want)
		}
	}

	if r := gotHost.Runs[1]; r.ID != 8 || r.Timeout != 1.5 || len(r.Priority) != 2 ||
		r.Annotations.Text() != "note" || r.Call.Text() != "call" {
		t.Errorf("got %+v", r)
	}
	if gotHost.Stop.Patience != 2 || gotHost.Release[0] != 3 || gotWorker.Values[1].Error != "gone" ||
		gotWorker.Hello.Functions[0].Name != "f" {
		t.Errorf("got %+v and %+v", gotHost, gotWorker)
	}
}

// A value that EachOpaque misses would alias the connection's buffer, which the next
// message overwrites.
func TestResults_VisitAllValues(t *testing.T) {
	m := ToWorker{Results: []Result{{Failure: &Failure{}}}}
	visited := map[*wire.Opaque]bool{}
	m.EachOpaque(func(o *wire.Opaque) { visited[o] = true })

	for _, part := range []any{&m.Results[0], m.Results[0].Failure} {
		for field, value := range reflect.ValueOf(part).Elem().Fields() {
			if o, ok := reflect.TypeAssert[*wire.Opaque](value.Addr()); ok && !visited[o] {
				t.Errorf("%T: %s is not visited", part, field.Name)
			}
		}
	}
}
