package child

import (
	"testing"

	"github.com/gdask/gdask/sdk/programhost"
)

// BenchmarkRuns measures short functions sent 64 per message, including both sides of the
// connection.
func BenchmarkRuns(b *testing.B) {
	w := startProgramHost(b, map[string]any{"add": func(a, b int) int { return a + b }})
	const size = 64
	runs := make([]programhost.Run, size)
	for i := range runs {
		runs[i] = w.run("add", i, 1)
	}

	var in programhost.ToWorker
	b.ReportAllocs()

	for n := 0; n < b.N; n += size {
		for i := range runs {
			w.lastID++
			runs[i].ID = w.lastID
		}

		if err := w.work.SendValue(&programhost.ToHost{Runs: runs}); err != nil {
			b.Fatal(err)
		}

		for left := size; left > 0; left -= len(in.Results) {
			in = programhost.ToWorker{Results: in.Results[:0]}
			if err := w.work.RecvValue(&in); err != nil {
				b.Fatal(err)
			}
		}
	}
}

// BenchmarkGet measures transferring a 64 MiB value to the worker.
func BenchmarkGet(b *testing.B) {
	w := startProgramHost(b, map[string]any{"make": func(n int) []byte { return make([]byte, n) }})
	made := w.run("make", 64<<20)
	w.result(made)
	b.SetBytes(64 << 20)

	for b.Loop() {
		if v := fetch[[]byte](w, made.ID); len(v) != 64<<20 {
			b.Fatalf("got %d bytes", len(v))
		}
	}
}
