package exec

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A task can have thousands of inputs, so lookups must not scan from the start. All
// inputs here share one key, so such a scan would always find the first.
func TestInputs_SequentialFastPath(t *testing.T) {
	const n = 100
	registry := task.NewRegistry()
	sum, err := registry.Add("sum", func(...int) int { return 0 })
	if err != nil {
		t.Fatal(err)
	}

	call := &task.Call{Name: sum.Name(), Sig: sum.Sig(), Args: make([]task.Arg, n)}
	inputs := make([]input, n)
	want := make([]any, n)
	for i := range n {
		call.Args[i].Key = wire.StrKey("x")
		inputs[i] = input{wire.StrKey("x"), i}
		want[i] = i
	}

	spec, err := call.Encode()
	if err != nil {
		t.Fatal(err)
	}

	r := &Run{
		executor: New(Settings{Registry: registry}),
		msg:      &wire.ComputeTask{Runtime: RuntimeGo, RunSpec: spec},
		inputs:   inputs,
	}

	first := &inputFinder{run: r}
	second := &inputFinder{run: r}
	for i := range n {
		a, _ := first.load(wire.StrKey("x"), nil)
		if b, _ := second.load(wire.StrKey("x"), nil); a != i || b != i {
			t.Fatalf("two finders return %v and %v, want %d", a, b, i)
		}
	}

	var asking sync.WaitGroup
	for range 8 {
		asking.Go(func() {
			if got, err := r.Args(); err != nil || !slices.Equal(got, want) {
				t.Errorf("got %v, %v", got, err)
			}
		})
	}
	asking.Wait()
}

func TestInputs_AnyOrder(t *testing.T) {
	for _, n := range []int{3, maxScannedInputs + 1} {
		r := &Run{}
		for i := range n {
			k := fmt.Sprint("k", i)
			r.inputs = append(r.inputs, input{wire.StrKey(k), k})
		}

		finder := &inputFinder{run: r}
		for _, i := range []int{2, 1, 1, 0, 2, n - 1, 0} {
			k := fmt.Sprint("k", i)
			if v, err := finder.load(wire.StrKey(k), nil); err != nil || v != k {
				t.Errorf("%s of %d: got %v, %v", k, n, v, err)
			}
		}

		if _, err := finder.load(wire.StrKey("another"), nil); err == nil {
			t.Error("found an input that the task does not have")
		}
	}
}

// BenchmarkInputsInReverse shows that lookup time is not quadratic in the number of inputs.
func BenchmarkInputsInReverse(b *testing.B) {
	for _, n := range []int{100, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			r := &Run{}
			for i := range n {
				r.inputs = append(r.inputs, input{wire.StrKey(fmt.Sprint("k", i)), i})
			}

			for b.Loop() {
				finder := &inputFinder{run: r}
				for i := n - 1; i >= 0; i-- {
					if _, err := finder.load(r.inputs[i].key, nil); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}
