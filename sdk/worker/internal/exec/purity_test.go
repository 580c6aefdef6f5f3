package exec

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestPurity_PythonTasks(t *testing.T) {
	const token, uuid = "0123456789abcdef0123456789abcdef", "3f2b8c1e-9d4a-4c6b-8e7f-0a1b2c3d4e5f"
	pure := wire.StrKey("inc-" + token)
	for _, c := range []struct {
		key               wire.Key
		spec, input, want string
	}{
		{key: pure},
		{key: wire.TupleKey(pure, wire.IntKey(0))},
		{key: pure, spec: "load-" + uuid, input: "load-" + uuid},
		{key: pure, spec: "load-" + uuid, want: "fused with an impure call"},
		{key: pure, spec: "distributed.shuffle._shuffle", want: "shuffle"},
		{key: pure, spec: "_shuffle_transfer", want: "shuffle"},
		{key: pure, spec: "load_store_chunk", want: "writes data"},
		{key: pure, spec: "distributed.actor", want: "uses an actor"},
		{key: wire.StrKey("inc-" + uuid), want: "not derived"},
		{key: wire.StrKey("inc-" + uuid + "-0"), want: "not derived"},
		{key: wire.StrKey(token), want: "not derived"},
		{key: wire.StrKey("mine"), want: "not derived"},
		{key: wire.IntKey(1), want: "not derived"},
	} {
		msg := &wire.ComputeTask{Key: c.key, Runtime: RuntimePython, RunSpec: wire.Opaque{Frames: [][]byte{[]byte(c.spec)}}}
		r := New(Settings{}).NewRunFromMessage(msg, 1)
		r.AddInput(wire.StrKey(c.input), 1)
		if err := r.CheckPure(); (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s with spec %q: got %v, want %q", c.key, c.spec, err, c.want)
		}
	}
}
