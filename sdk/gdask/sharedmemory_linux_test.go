//go:build amd64 || arm64

package gdask_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

var (
	numbers = gdask.Func[[]float64]("numbers", func(n int) []float64 {
		xs := make([]float64, n)
		for i := range xs {
			xs[i] = float64(i)
		}
		return xs
	})

	// pagesOf returns the shared memory file that backs xs, and the sum of xs.
	pagesOf = gdask.Func[string]("pagesof", func(xs []float64) (string, error) {
		sum := 0.0
		for _, x := range xs {
			sum += x
		}
		file, err := fileAt(uintptr(unsafe.Pointer(unsafe.SliceData(xs))))
		return fmt.Sprint(file, " ", sum), err
	})
)

// fileAt returns the inode of the file mapped at address, or "0" for anonymous memory.
func fileAt(address uintptr) (string, error) {
	maps, err := os.ReadFile("/proc/self/maps")
	for line := range strings.Lines(string(maps)) {
		var start, end uintptr
		var access, offset, device, inode string
		if _, err := fmt.Sscanf(line, "%x-%x %s %s %s %s", &start, &end, &access, &offset, &device, &inode); err != nil {
			return "", err
		}
		if start <= address && address < end {
			return inode, nil
		}
	}
	return "", err
}

// The producing worker also reads from shared memory, so the data is stored only once.
func TestSharedMemory_WorkersSharePages(t *testing.T) {
	ctx := testContext(t, 90*time.Second)
	c := newClient(t, ctx, cluster.LocalOptions{Workers: 3, Threads: 1})
	const n = 1 << 20
	workers := c.Cluster().(*cluster.LocalCluster).Workers()
	made := numbers.With(gdask.Options{Workers: []string{workers[0].Address}}).Submit(c, n)
	must(t, gdask.Wait(ctx, made))

	var all []string
	for _, i := range []int{1, 2, 0} {
		pages, err := pagesOf.With(gdask.Options{Workers: []string{workers[i].Address}, Key: fmt.Sprint("pages-", i)}).Submit(c, made).Result(ctx)
		must(t, err)
		all = append(all, pages)
	}
	if want := fmt.Sprint(" ", float64(n)*(n-1)/2); all[0] != all[1] || all[0] != all[2] ||
		strings.HasPrefix(all[0], "0 ") || !strings.HasSuffix(all[0], want) {
		t.Errorf("the workers read %q, want the same memory with the sum%s", all, want)
	}
}

var (
	// halve modifies its argument.
	halve = gdask.Func[float64]("halve", func(xs []float64) float64 {
		for i := range xs {
			xs[i] /= 2
		}
		return xs[len(xs)-1]
	})
	halveCopy = gdask.Func[float64]("halvecopy", func(xs []float64) float64 {
		xs = slices.Clone(xs)
		for i := range xs {
			xs[i] /= 2
		}
		return xs[len(xs)-1]
	})
)

func TestSharedMemory_WriteFailsTask(t *testing.T) {
	for _, kind := range []string{"processes", "other program"} {
		t.Run(kind, func(t *testing.T) {
			ctx := testContext(t, 90*time.Second)
			c := newClient(t, ctx, clusterKinds[kind])
			const n = 1 << 17

			workers := c.Cluster().(*cluster.LocalCluster).Workers()
			made := numbers.With(gdask.Options{Workers: []string{workers[0].Address}}).Submit(c, n)
			there := gdask.Options{Workers: []string{workers[1].Address}, Key: "the-halves"}
			_, err := halve.With(there).Submit(c, made).Result(ctx)
			for _, want := range []string{"the-halves", "shared with other processes", "slices.Clone"} {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%q is missing in the error %v", want, err)
				}
			}

			there.Key = "copied-halves"
			if got, err := halveCopy.With(there).Submit(c, made).Result(ctx); err != nil || got != float64(n-1)/2 {
				t.Errorf("the copy has %v, %v", got, err)
			}
			if now := c.Cluster().(*cluster.LocalCluster).Workers(); now[1].Pid != workers[1].Pid {
				t.Error("the worker's process was replaced")
			}
		})
	}
}

var (
	// ownPages returns a slice whose first element identifies the shared memory it was
	// allocated in.
	ownPages = gdask.Func[[]uint64]("ownpages", func(ctx context.Context, n int) ([]uint64, error) {
		xs := gdask.MakeSlice[uint64](ctx, n)
		if i := slices.IndexFunc(xs, func(x uint64) bool { return x != 0 }); i >= 0 {
			return nil, fmt.Errorf("number %d is %d", i, xs[i])
		}

		for i := range xs {
			xs[i] = 1 // dirty the memory for later tasks
		}

		file, err := fileAt(uintptr(unsafe.Pointer(unsafe.SliceData(xs))))
		if err == nil {
			xs[0], err = strconv.ParseUint(file, 10, 64)
		}
		return xs, err
	})
	isSamePages = gdask.Func[bool]("issamepages", func(xs []uint64) (bool, error) {
		file, err := fileAt(uintptr(unsafe.Pointer(unsafe.SliceData(xs))))
		return file != "0" && file == fmt.Sprint(xs[0]), err
	})
)

func TestMakeSlice_ZeroCopyResult(t *testing.T) {
	for kind, o := range clusterKinds {
		t.Run(kind, func(t *testing.T) {
			ctx := testContext(t, 90*time.Second)
			c := newClient(t, ctx, o)
			workers := c.Cluster().(*cluster.LocalCluster).Workers()
			for i := range 3 {
				made := ownPages.With(gdask.Options{Workers: []string{workers[0].Address}, Key: fmt.Sprint("made-", i)}).Submit(c, 1<<17)
				if same, err := isSamePages.With(gdask.Options{Workers: []string{workers[1].Address}}).Submit(c, made).Result(ctx); !same || err != nil {
					t.Errorf("another worker reads a copy (%v)", err)
				}

				xs, err := made.Result(ctx)
				must(t, err)
				if file, err := fileAt(uintptr(unsafe.Pointer(unsafe.SliceData(xs)))); file != fmt.Sprint(xs[0]) {
					t.Errorf("the client reads a copy (%v)", err)
				}
				made.Release()
			}
		})
	}
}

func TestMakeSlice_OutsideTask(t *testing.T) {
	xs := gdask.MakeSlice[float32](t.Context(), 1<<20)
	if file, err := fileAt(uintptr(unsafe.Pointer(unsafe.SliceData(xs)))); len(xs) != 1<<20 || file != "0" || err != nil {
		t.Errorf("%d numbers in the file %s, %v", len(xs), file, err)
	}
}
