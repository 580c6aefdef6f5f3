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

// repeating returns the header of a task that carries part 1 with three frames, and repeats one of them.
func repeating(entry ...byte) string {
	return "\x83" + field + "\x01\x03\x00\xc4\x01b" + repeatedField + "\x91" + string(entry) + "\xaenum-sub-frames\x03"
}

func TestSharedSpec_RepeatsFramesOfEarlierParts(t *testing.T) {
	tasks := []wire.TaskDef{
		task(header(0, 2, 0, "a"), "P", "array"),
		task(repeating(0x93, 2, 0, 1), "Q", "model", ""),
		task(header(1, 0, 0, "c")),
	}
	if err := Link(tasks); err != nil {
		t.Fatal(err)
	}

	for _, linked := range tasks[1:] {
		frames := Expand(linked.RunSpec).Frames
		if len(frames) != 3 || string(frames[1]) != "model" || string(frames[2]) != "array" {
			t.Fatalf("got %q, want the model and the array", frames)
		}
		if &frames[2][0] != &tasks[0].RunSpec.Frames[2][0] {
			t.Error("the repeated frame was copied")
		}
	}
}

func TestSharedSpec_InvalidRepeatedFrames(t *testing.T) {
	for name, entry := range map[string][]byte{
		"unknown position": {0x93, 3, 0, 1},
		"own part":         {0x93, 2, 1, 1},
		"unknown source":   {0x93, 2, 0, 2},
		"negative number":  {0x93, 0xff, 0, 1},
		"too few numbers":  {0x92, 2, 0},
	} {
		tasks := []wire.TaskDef{task(header(0, 2, 0, "a"), "P", "array"), task(repeating(entry...), "Q", "model", "")}
		if err := Link(tasks); err == nil || !strings.Contains(err.Error(), "shared part") {
			t.Errorf("%s: got %v", name, err)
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
