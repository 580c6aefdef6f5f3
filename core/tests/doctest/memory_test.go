// The race detector's overhead would exceed the worker's memory limit.

//go:build !race

package doctest_test

import (
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

var tableOf = gdask.Func[[]byte]("table", func(n, size int) []byte {
	table := make([]byte, size)
	for i := range table {
		table[i] = byte(n * i >> 5)
	}
	return table
})

func TestMemory_ResultsExceedLimit(t *testing.T) {
	ctx := t.Context()
	client, err := gdask.NewClient(ctx, cluster.LocalOptions{Workers: 1, MemoryLimit: "128MiB"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	const n, size = 40, 4_000_000
	numbers := make([]int, n)
	for i := range numbers {
		numbers[i] = i
	}

	tables := tableOf.Map(client, numbers, size)
	if err := gdask.Wait(ctx, tables...); err != nil {
		t.Fatal(err)
	}

	sizes, err := client.Admin().NBytesByPrefix(ctx) // for example, map[table:160000000]
	if err != nil || sizes["table"] < n*size {
		t.Errorf("the results take %v, %v", sizes, err)
	}

	for i, f := range tables {
		table, err := f.Result(ctx)
		if err != nil || len(table) != size || table[size-1] != byte(i*(size-1)>>5) {
			t.Fatalf("table %d: %d bytes, %v", i, len(table), err)
		}
		f.Release()
	}
}
