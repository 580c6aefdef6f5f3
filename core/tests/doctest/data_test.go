package doctest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/task"
)

// account has an unexported field that would be lost in serialization.
type account struct {
	Name    string
	balance int
}

var describe = gdask.Func[string]("describe", func(v any) string { return fmt.Sprintf("%T", v) })

func TestData_RejectedValueNamesField(t *testing.T) {
	ctx := t.Context()
	_, err := describe.Call(ctx, account{"Ann", 5})
	var lost *task.LostDataError
	if errors.As(err, &lost) {
		fmt.Println(lost.Type, lost.Why)
	}

	const want = "cannot send a doctest_test.account to another process: field balance of doctest_test.account is not exported"
	if lost == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("the error is %v", err)
	}
}

var (
	halve   = gdask.Func[float64]("halve", func(n int) float64 { return float64(n) / 2 })
	monthOf = gdask.Func[time.Month]("month-of", func(n int) time.Month { return time.Month(n) })
)

func TestData_ExactNumberConversion(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)

	large := uint64(1) << 63
	march, err := monthOf.Submit(client, halve.Submit(client, 6)).Result(ctx) // 3.0 becomes 3
	_, wrong := monthOf.Submit(client, halve.Submit(client, 7)).Result(ctx)   // 3.5 is an error
	_, tooLarge := monthOf.Submit(client, large).Result(ctx)                  // overflows int
	if march != time.March || err != nil ||
		!strings.Contains(fmt.Sprint(wrong), "is 3.5, which does not fit in int") || tooLarge == nil {
		t.Errorf("got %v, %v; %v; %v", march, err, wrong, tooLarge)
	}
}

var (
	noiseOf = gdask.Func[[]float64]("noise", func(ctx context.Context, n int) []float64 {
		noise := gdask.MakeSlice[float64](ctx, n)
		for i := range noise {
			noise[i] = rand.Float64()
		}
		return noise
	})
	sorted = gdask.Func[[]float64]("sorted", func(xs []float64) []float64 {
		xs = slices.Clone(xs)
		slices.Sort(xs)
		return xs
	})
	overwrite = gdask.Func[float64]("overwrite", func(xs []float64) float64 {
		xs[0] = 2
		return xs[0]
	})
)

func TestData_LargeArgumentsReadOnly(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)

	workers := client.Cluster().(*cluster.LocalCluster).Workers()
	on := func(i int) gdask.Options { return gdask.Options{Workers: []string{workers[i].Address}} }
	noise := noiseOf.With(on(0)).Submit(client, 100_000)
	inOrder, err := sorted.With(on(1)).Submit(client, noise).Result(ctx)
	if err != nil || len(inOrder) != 100_000 || !slices.IsSorted(inOrder) {
		t.Errorf("got %d numbers, %v", len(inOrder), err)
	}

	if runtime.GOOS != "linux" {
		return
	}

	_, err = overwrite.With(on(1)).Submit(client, noise).Result(ctx)
	if err == nil || !strings.Contains(err.Error(), "function modified an argument") {
		t.Errorf("writing into the argument: %v", err)
	}
}

type priceList map[string]float64

var priceOf = gdask.Define("price", func(_ context.Context, in gdask.Pair[priceList, string]) (float64, error) {
	return in.First[in.Second], nil
}).ReadOnly()

func TestData_ScatterSendsOnce(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)
	prices := priceList{"bolt": 0.2, "nut": 0.1}
	articles := []string{"nut", "bolt"}
	got, err := func() ([]float64, error) {
		lists, err := gdask.Scatter(ctx, client, []priceList{prices}, gdask.ScatterOptions{Broadcast: true})
		if err != nil {
			return nil, err
		}
		var found []*gdask.Future[float64]
		for _, article := range articles {
			found = append(found, gdask.AfterWith(ctx, client, priceOf, lists[0], article))
		}
		return gdask.Gather(ctx, found)
	}()
	if err != nil || !slices.Equal(got, []float64{0.1, 0.2}) {
		t.Errorf("got %v, %v", got, err)
	}
}

// countLines reads the file on the worker, so its contents never pass through the client.
var countLines = gdask.Func[int]("count-lines", func(file string) (int, error) {
	text, err := os.ReadFile(file)
	return bytes.Count(text, []byte("\n")), err
})

// countAll returns the total number of lines in files.
func countAll(ctx context.Context, client *gdask.Client, files []string) (total int, err error) {
	for done, err := range gdask.AsCompleted(countLines.Map(client, files)...).All(ctx) {
		if err != nil {
			return 0, err
		}

		lines, err := done.Result(ctx)
		if err != nil {
			return 0, err
		}
		total += lines
	}
	return total, nil
}

func TestData_TasksReadFiles(t *testing.T) {
	dir := t.TempDir()
	for i := range 3 {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".csv")), []byte(strings.Repeat("x\n", i+1)), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	files, err := filepath.Glob(filepath.Join(dir, "*.csv"))
	if err != nil {
		t.Fatal(err)
	}
	if total, err := countAll(t.Context(), connectToTwoWorkers(t), files); total != 6 || err != nil {
		t.Errorf("the files have %d lines, %v", total, err)
	}
}

func connectToTwoWorkers(t *testing.T) *gdask.Client {
	t.Helper()

	client, err := gdask.NewClient(t.Context(), cluster.LocalOptions{Workers: 2, Threads: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}
