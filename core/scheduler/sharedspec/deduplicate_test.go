package sharedspec

import (
	"bytes"
	"math"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/specparts"
)

func TestPieces_JoinToExpandedForm(t *testing.T) {
	tasks := []wire.TaskDef{task(header(0, 2, 1, "ab"), "PART", "buffer"), task(header(0, 0, 2, "cd"), "own"), task("x")}
	if err := Link(tasks); err != nil {
		t.Fatal(err)
	}

	for _, linked := range tasks {
		if got, want := Pieces(linked.RunSpec).Join(), Expand(linked.RunSpec); !reflect.DeepEqual(got, want) {
			t.Errorf("got %q, want %q", got.Frames, want.Frames)
		}
	}
}

// Most of these tasks differ in a single byte, which samples and anchors miss.
func TestIntern_KeepsNearlyEqualSpecsApart(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	nearlyZero := func(size int) string {
		data := make([]byte, size)
		data[random.IntN(size)] = byte(random.IntN(2))
		return string(data)
	}

	var tasks, want []wire.TaskDef
	for range 200 {
		frames := []string{nearlyZero(20_000 + random.IntN(600)), nearlyZero(minInterned)}
		tasks = append(tasks, task(frames...))
		want = append(want, task(frames...))
	}
	new(Interner).Intern(len(tasks), func(i int) *wire.TaskDef { return &tasks[i] })

	for i := range tasks {
		if !reflect.DeepEqual(Expand(tasks[i].RunSpec), want[i].RunSpec) {
			t.Fatalf("the run spec of task %d has changed", i)
		}
	}
}

func TestBorrow_NoticesModifiedArgument(t *testing.T) {
	var in Interner
	argument := make([]byte, 1<<16)
	borrow := func() specparts.Piece {
		return in.Borrow(wire.Opaque{Raw: []byte{0}, Frames: [][]byte{{0}, argument}}, math.MaxInt)[2]
	}

	if borrow().Shared {
		t.Error("the caller's memory is shared")
	}

	before := borrow()
	if again := borrow(); !again.Shared || MemoryOf(again.Data) != MemoryOf(before.Data) {
		t.Error("the argument is not shared")
	}

	argument[100] = 1 // the sample misses it
	if after := borrow(); !bytes.Equal(after.Data, argument) || slices.Max(before.Data) != 0 {
		t.Error("a task has the wrong version of the argument")
	}
	runtime.KeepAlive(before)
}
