package cache

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/worker/workertest"
)

// start starts a worker that caches squares in directory. The settings are JSON fields.
func start(t *testing.T, directory, settings string) *workertest.Worker {
	t.Helper()

	if !strings.Contains(settings, "prefixes") {
		settings += `"prefixes": ["square"],`
	}

	w, err := workertest.Start(t.Context(), Class, workertest.Options{
		Config: fmt.Sprintf(`{%s "directory": %q}`, settings, directory),
		Output: t.Output(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	return w
}

// squares provides pure tasks and counts how often they really run.
type squares struct{ calls atomic.Int64 }

func (s *squares) task(n int) workertest.Task {
	return workertest.Pure(workertest.Task{Name: "square", Args: []any{n}, Function: func(n int) int {
		s.calls.Add(1)
		return n * n
	}})
}

// expect runs a task for the square of 3, and checks the total number of calls.
func (s *squares) expect(t *testing.T, w *workertest.Worker, task workertest.Task, calls int64) {
	t.Helper()
	if got := w.Run(t.Context(), task)[0]; got.Value != 9 || got.Err != nil || s.calls.Load() != calls {
		t.Errorf("got %+v after %d calls, want 9 after %d", got, s.calls.Load(), calls)
	}
}

func counters(t *testing.T, w *workertest.Worker) string {
	t.Helper()
	m, err := w.Metrics(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("hits %v, misses %v, errors %v", m[1].Value, m[2].Value, m[0].Value) // sorted by name
}

func entries(t *testing.T, directory string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(directory, "results", "*"))
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

func TestCache_RequiresPurityAndSameVersion(t *testing.T) {
	directory := t.TempDir()
	s := &squares{}
	first := start(t, directory, "")
	s.expect(t, first, s.task(3), 1)

	second := start(t, directory, "")
	s.expect(t, second, s.task(3), 1)
	if a, b := counters(t, first), counters(t, second); a != "hits 0, misses 1, errors 0" || b != "hits 1, misses 0, errors 0" {
		t.Errorf("the first worker has %s, and the second %s", a, b)
	}

	named, annotated := s.task(3), s.task(3)
	named.Key = "square"
	annotated.Annotations = map[string]any{"cache": false}
	s.expect(t, second, named, 2)
	s.expect(t, second, named, 3)
	s.expect(t, second, annotated, 4)
	s.expect(t, start(t, directory, `"version": "2",`), s.task(3), 5)
}

func TestCache_StoresOnlySelectedTasks(t *testing.T) {
	s := &squares{}
	w := start(t, t.TempDir(), `"prefixes": [], "min-duration": "1h",`)
	annotated := s.task(3)
	annotated.Annotations = map[string]any{"cache": true}

	s.expect(t, w, s.task(3), 1)
	s.expect(t, w, annotated, 2)
	s.expect(t, w, annotated, 2)
	s.expect(t, w, s.task(3), 3)
}

func TestCache_ErrorsDoNotFailTasks(t *testing.T) {
	directory := t.TempDir()
	s := &squares{}
	w := start(t, directory, "")
	s.expect(t, w, s.task(3), 1)

	if err := os.Truncate(entries(t, directory)[0], 50); err != nil {
		t.Fatal(err)
	}
	s.expect(t, w, s.task(3), 2)
	s.expect(t, w, s.task(3), 2) // the entry was replaced

	results := filepath.Join(directory, "results")
	if err := os.RemoveAll(results); err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(results, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	s.expect(t, w, s.task(3), 3)
	if got := counters(t, w); got != "hits 1, misses 3, errors 3" {
		t.Errorf("the worker has %s", got)
	}
}

func TestCache_LRUEviction(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "results")
	one := &store{directory: directory, limit: 35_000}
	other := &store{directory: directory, limit: 35_000}
	data := bytes.Repeat([]byte{1}, 10_000)
	for i, name := range []string{"used", "unused", "newer"} {
		if err := one.put(name, data); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(filepath.Join(directory, name+entrySuffix), time.Time{}, time.Unix(int64(1e9+i*100), 0)); err != nil {
			t.Fatal(err)
		}
	}

	if _, err := one.get("used"); err != nil {
		t.Fatal(err)
	}

	for name, data := range map[string][]byte{"newest": data, "huge": make([]byte, 40_000)} {
		if err := other.put(name, data); err != nil {
			t.Fatal(err)
		}
	}

	for name, want := range map[string]bool{"used": true, "unused": false, "newer": true, "newest": true, "huge": false} {
		if _, err := one.get(name); (err == nil) != want {
			t.Errorf("entry %s: %v, want kept = %v", name, err, want)
		}
	}
}
