package sharedspec

import (
	"reflect"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func task(frames ...string) wire.TaskDef {
	t := wire.TaskDef{Key: wire.StrKey("k"), RunSpec: wire.Opaque{Raw: []byte("\x81\xab__Pickled__\x00")}}
	for _, f := range frames {
		t.RunSpec.Frames = append(t.RunSpec.Frames, []byte(f))
	}
	return t
}

func header(number, carried, offset byte, rest string) string {
	return "\x82" + field + string([]byte{number, carried, offset, 0xc4, byte(len(rest))}) + rest + "\xaenum-sub-frames\x00"
}

func TestSharedSpec_SharesFramesAndExpands(t *testing.T) {
	tasks := []wire.TaskDef{
		task(header(0, 2, 0, "a"), "PART", "shared buffer"), task("ordinary"), task(header(1, 1, 1, "bc"), "X"),
		task(header(0, 0, 0, "d"), "own buffer"), task(header(1, 0, 2, "ef")), {},
	}

	want := []wire.TaskDef{
		task("\x83\xabpickled-obj\xc4\x05PARTa\xabcompression\x91\xc0\xaenum-sub-frames\x01", "shared buffer"),
		task("ordinary"),
		task("\x83\xabpickled-obj\xc4\x03bXc\xabcompression\x90\xaenum-sub-frames\x00"),
		task("\x83\xabpickled-obj\xc4\x05PARTd\xabcompression\x92\xc0\xc0\xaenum-sub-frames\x02", "shared buffer", "own buffer"),
		task("\x83\xabpickled-obj\xc4\x03efX\xabcompression\x90\xaenum-sub-frames\x00"),
		{},
	}

	if err := Link(tasks); err != nil {
		t.Fatal(err)
	}
	if &tasks[0].RunSpec.Frames[1][0] != &tasks[3].RunSpec.Frames[1][0] {
		t.Error("the part was copied")
	}

	for i := range tasks {
		if got := Expand(tasks[i].RunSpec); !reflect.DeepEqual(got, want[i].RunSpec) {
			t.Errorf("task %d: got %q, want %q", i, got.Frames, want[i].RunSpec.Frames)
		}
	}
}

func TestSharedSpec_InvalidReferences(t *testing.T) {
	for name, bad := range map[string]wire.TaskDef{
		"unknown part":    task(header(0, 0, 0, "a")),
		"skipped number":  task(header(1, 1, 0, "a"), "PART"),
		"negative number": task(header(0xff, 0, 0, "a")),
		"missing frames":  task(header(0, 2, 0, "a"), "PART"),
		"offset too far":  task(header(0, 1, 2, "a"), "PART"),
		"truncated":       task("\x82" + field + "\x00"),
	} {
		if err := Link([]wire.TaskDef{bad}); err == nil || !strings.Contains(err.Error(), "shared part") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
