package worker

import (
	"bytes"
	"context"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
)

type savedOrder struct {
	Item string
	Note any
}

func marshal(t *testing.T, value any) []byte {
	t.Helper()
	data, err := Result{value}.MarshalBinary()
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// restore unmarshals data and then overwrites it.
func restore(t *testing.T, data []byte) (hosted *HostedValue, value any) {
	t.Helper()

	var r Result
	if err := r.UnmarshalBinary(data); err != nil {
		t.Fatal(err)
	}

	clear(data)
	hosted = r.Value.(*HostedValue)
	if err := hosted.Decode(&value); err != nil {
		t.Fatal(err)
	}
	return hosted, value
}

func TestResult_RoundTrip(t *testing.T) {
	for _, want := range []any{
		nil, (*savedOrder)(nil), 7, int8(7), []int{}, []int(nil), savedOrder{"tea", uint16(3)}, []any{&savedOrder{}, float32(1)},
		netip.MustParseAddr("10.0.0.1"), slices.Repeat([]float64{1.5}, 1<<17), strings.Repeat("x", 1<<20),
		task.Array[int16]{Shape: []int{1, 2}, Data: []int16{3, 4}},
	} {
		data := marshal(t, want)
		hosted, got := restore(t, bytes.Clone(data))
		if !reflect.DeepEqual(got, want) || hosted.Nbytes() != task.Sizeof(want) ||
			(want != nil && hosted.Type() != reflect.TypeOf(want).String()) {
			t.Errorf("%T came back as a different %T, reported as %s of %d bytes", want, got, hosted.Type(), hosted.Nbytes())
		}
		if !bytes.Equal(marshal(t, hosted), data) {
			t.Errorf("a restored %T marshals differently", want)
		}
	}

	want := time.Unix(1e9, 5).In(time.FixedZone("Mars", 1234))
	if _, got := restore(t, marshal(t, want)); got.(time.Time).String() != want.String() {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestResult_RejectsLossy(t *testing.T) {
	for _, value := range []any{make(chan int), struct{ hidden int }{1}} {
		if _, err := (Result{value}).MarshalBinary(); err == nil ||
			!strings.Contains(err.Error(), "cannot marshal result of type") {
			t.Errorf("%T: got %v", value, err)
		}
	}
}

func TestResult_RejectsCorrupt(t *testing.T) {
	data := marshal(t, savedOrder{"tea", 1})
	for i := range data {
		changed := bytes.Clone(data)
		changed[i] ^= 1
		var r Result
		if r.UnmarshalBinary(changed) == nil || r.UnmarshalBinary(data[:i]) == nil || r.Value != nil {
			t.Fatalf("a change or truncation at byte %d was accepted", i)
		}
	}

	newer := bytes.Replace(data, []byte("result 01"), []byte("result 02"), 1)
	if err := new(Result).UnmarshalBinary(newer); err == nil || !strings.Contains(err.Error(), "upgrade") {
		t.Errorf("a newer format: got %v", err)
	}
}

// The samples were written by the first release of the format, and must never be regenerated.
func TestResult_StableFormat(t *testing.T) {
	for name, c := range map[string]struct {
		typ    string
		nbytes int64
		value  any
	}{
		"go":     {"[]interface {}", 152, []any{int8(1), "two", task.Array[int16]{Shape: []int{2}, Data: []int16{3, 4}}}},
		"python": {"list", 160, []any{1, "two"}},
	} {
		data, err := os.ReadFile("testdata/result-01-" + name + ".bin")
		if err != nil {
			t.Fatal(err)
		}

		hosted, got := restore(t, data)
		if !reflect.DeepEqual(got, c.value) || hosted.Type() != c.typ || (hosted.result.Python != nil) != (name == "python") {
			t.Fatalf("%s: got %#v of type %s", name, got, hosted.Type())
		}
		if hosted.Nbytes() != c.nbytes {
			t.Errorf("%s: got a size of %d bytes, want %d", name, hosted.Nbytes(), c.nbytes)
		}

		if python := hosted.result.Python; python != nil {
			class, pickled := python.Class.Raw, hosted.result.Pickled.Raw
			if !bytes.Contains(class, []byte("builtins")) || !bytes.Contains(pickled, []byte("two")) {
				t.Errorf("got the pickled class %q and the pickled value %q", class, pickled)
			}
		}
	}
}

func TestFingerprint_ClassFunctions(t *testing.T) {
	s := newScheduler(t)
	reg := task.NewRegistry()
	e := newRecordingExecutor()
	f, err := reg.Add("item", func(o savedOrder, _ any) string { return o.Item })
	if err != nil {
		t.Fatal(err)
	}

	e.execute = func(_ context.Context, running Task) (Result, error) {
		fingerprint, err := running.Fingerprint()
		if running.Pure() != (err == nil) || len(running.Program()) != 64 || running.Prefix() != "item" {
			t.Errorf("%s: pure %v, program %q, prefix %q, error %v",
				running, running.Pure(), running.Program(), running.Prefix(), err)
		}

		var restored Result
		if err == nil {
			err = restored.UnmarshalBinary(marshal(t, fingerprint))
		}
		return restored, err
	}

	s.start(classOf(e, Functions(reg)), StartOptions{})

	ss := s.NextSession()
	send := func(argument any, hash string) {
		t.Helper()

		call, err := f.NewCall(savedOrder{"tea", int8(1)}, argument)
		if err == nil && hash == "" {
			hash, err = call.Hash("")
		}

		m := &wire.ComputeTask{Key: wire.StrKey("item-" + hash), Runtime: "go"}
		if err == nil {
			m.RunSpec, err = call.Encode()
		}

		if err != nil {
			t.Fatal(err)
		}
		ss.Send(m)
	}

	send([]int{1}, "")
	if m := fakescheduler.Receive[*wire.TaskFinished](ss); m.Typename != "string" ||
		m.Nbytes != task.Sizeof(strings.Repeat("0", 64)) {
		t.Errorf("the restored result is reported as %s of %d bytes", m.Typename, m.Nbytes)
	}

	send([]int{1}, strings.Repeat("0", 32))
	if m := fakescheduler.Receive[*wire.TaskErred](ss); !strings.Contains(m.ExceptionText, "its key was not derived") {
		t.Errorf("a key that only looks like a hash: got %q", m.ExceptionText)
	}

	send(actor.Ref{Key: wire.StrKey("counter"), Address: "tcp://127.0.0.1:1"}, "")
	if m := fakescheduler.Receive[*wire.TaskErred](ss); !strings.Contains(m.ExceptionText, "it uses an actor") {
		t.Errorf("a call that takes an actor: got %q", m.ExceptionText)
	}
}
