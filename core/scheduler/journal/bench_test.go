package journal

import (
	"testing"

	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// BenchmarkAppend measures the worst case per task, with compaction: a graph, a want and a release of its own.
func BenchmarkAppend(b *testing.B) {
	const batch, batches = 100, 1000
	g, keys := chain(0, batch*batches)
	for i := range g.Tasks {
		g.Tasks[i].Dependencies = nil
	}

	j, _, err := Open(b.Context(), Options{Directory: b.TempDir()})
	must(b, err)
	j.Begin()

	var records []record.Record
	for n := 0; b.Loop(); n++ {
		i := n % len(keys)
		records = append(records, &record.Graph{Client: g.Client, Tasks: g.Tasks[i : i+1]},
			&record.Want{Client: g.Client, Keys: keys[i : i+1]},
			&record.Release{Client: g.Client, Keys: keys[i : i+1]})

		if n%batch == 0 {
			j.Append(append(records, record.Clients.Put(g.Client, record.Client{Received: int64(n)})))
			records = nil
		}
		if n%(30*batch) == 0 {
			save(j)
		}
	}

	must(b, j.Close(b.Context()))
}

// BenchmarkRead reads a million pending tasks.
func BenchmarkRead(b *testing.B) {
	const n = 1000
	files := map[string][]byte{"0000000001.open": encoded(b, func(e *encoder) {
		for i := range n {
			g, keys := chain(i*n, n)
			must(b, e.group([]record.Record{g, &record.Want{Client: g.Client, Keys: keys}}))
		}
	})}

	b.ReportAllocs()
	for b.Loop() {
		if got := len(recovered(b, files).State.Tasks()); got != n*n {
			b.Fatal(got)
		}
	}
}
