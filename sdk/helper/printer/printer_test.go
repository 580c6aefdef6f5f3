package printer

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// terminal records writes and can be made to block.
type terminal struct {
	stopped chan struct{} // if not nil, writes block until it is closed
	mu      sync.Mutex
	writes  []string
}

func (w *terminal) Write(b []byte) (int, error) {
	if w.stopped != nil {
		<-w.stopped
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.writes = append(w.writes, string(b))
	return len(b), nil
}

func (w *terminal) text() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.writes, "")
}

func TestPrinter_WholeLinesInOrder(t *testing.T) {
	const workers, lines = 5, 2000
	var w terminal
	p := New(&w)
	var printing sync.WaitGroup
	for i := range workers {
		printing.Go(func() {
			for n := range lines {
				p.Print(fmt.Sprint("worker ", i), []string{fmt.Sprint("line ", n)})
			}
		})
	}

	printing.Wait()
	p.Flush(t.Context())

	for _, part := range w.writes {
		if !strings.HasSuffix(part, "\n") {
			t.Fatalf("a write ends within a line: %q", part[max(0, len(part)-50):])
		}
	}

	var next [workers]int
	for line := range strings.Lines(w.text()) {
		var worker, n int
		if _, err := fmt.Sscanf(line, "worker %d: line %d\n", &worker, &n); err != nil || n != next[worker] {
			t.Fatalf("%q, want line %d: %v", line, next[worker], err)
		}
		next[worker]++
	}

	if next != [workers]int{lines, lines, lines, lines, lines} {
		t.Errorf("the workers have printed %v lines", next)
	}
}

func TestPrinter_BlockedTerminalStallsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := terminal{stopped: make(chan struct{})}
		p := New(&w)
		begin := time.Now()
		const lines, size = 3000, 1000
		for range lines {
			p.Print("worker 0", []string{strings.Repeat("x", size)})
		}

		if d := time.Since(begin); d != printTimeout {
			t.Errorf("the worker was held up for %v, want %v", d, printTimeout)
		}
		if n := len(p.lines); n > maxPrinted+2*size {
			t.Errorf("%d bytes wait", n)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		p.Flush(ctx)
		if d := time.Since(begin); d != printTimeout+time.Second {
			t.Errorf("flush returned after %v", d)
		}

		close(w.stopped)
		synctest.Wait()
		p.Print("worker 0", []string{"later"})
		p.Flush(t.Context())

		var omitted int
		rest := w.text()
		rest = rest[strings.LastIndex(rest, "x\n")+2:]
		if _, err := fmt.Sscanf(rest, "gdask: dropped %d lines of worker output", &omitted); err != nil ||
			!strings.HasSuffix(rest, "\nworker 0: later\n") {
			t.Errorf("the end is %q: %v", rest, err)
		}
		if written := strings.Count(w.text(), "x\n"); written+omitted != lines || omitted == 0 {
			t.Errorf("%d lines were written and %d reported as missing, want %d together", written, omitted, lines)
		}
	})
}
