//go:build amd64 || arm64

package child

import (
	"runtime/debug"
	"testing"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// isMapped reports whether b is read-only shared memory.
func isMapped(b []byte) (mapped bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { mapped = recover() != nil }()
	b[0]++
	return false
}

// Older workers and workers on other platforms do not support shared memory.
func TestSharedMemory_LargeValues(t *testing.T) {
	const size = 1 << 20
	for name, shares := range map[string]bool{"worker that shares": true, "worker that does not": false} {
		w := startProgramHostOf(t, map[string]any{
			"make":     func() []byte { return make([]byte, size) },
			"isMapped": isMapped,
		}, shares)

		made := w.run("make")
		w.result(made)
		w.send(w.work, &programhost.ToHost{Get: []uint64{made.ID}})

		value := w.receive(w.work).Values[0].Value
		if len(value.Frames) != 2 || len(value.Frames[1]) != size || isMapped(value.Frames[1]) != shares {
			t.Errorf("%s: got %d frames, shared is %v", name, len(value.Frames), !shares)
		}

		again := w.run("isMapped", result{made.Key})
		again.Inputs = []programhost.Input{{Key: made.Key, Handle: made.ID}}
		if got := decode[bool](t, w.result(again).Value); got != shares {
			t.Errorf("%s: the value stays in shared memory: %v", name, got)
		}

		large, err := task.EncodeValue(make([]byte, size))
		if err != nil {
			t.Fatal(err)
		}

		run := w.run("isMapped", result{wire.StrKey("x")})
		run.Inputs = []programhost.Input{{Key: wire.StrKey("x"), Value: large}}
		if got := decode[bool](t, w.result(run).Value); got != shares {
			t.Errorf("%s: the function's argument is in shared memory: %v", name, got)
		}
	}
}
