package child

import (
	"runtime"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/programhost"
)

type blob struct{ Data []byte }

// An idle connection retains neither the result nor the inputs of its last run.
func TestRelease_ValuesCollected(t *testing.T) {
	collected := make(chan struct{}, 1)
	w := startProgramHost(t, map[string]any{
		"make": func() *blob {
			b := &blob{make([]byte, 100)}
			runtime.AddCleanup(b, func(c chan struct{}) { c <- struct{}{} }, collected)
			return b
		},
		"use": func(b *blob) int { return len(b.Data) },
	})

	for _, last := range []string{"make", "use"} {
		made := w.run("make")
		w.result(made)

		if last == "use" {
			use := w.run("use", result{made.Key})
			use.Inputs = []programhost.Input{{Key: made.Key, Handle: made.ID}}
			w.result(use)
		}

		w.send(w.control, &programhost.ToHost{Release: []uint64{made.ID}})
		awaitCollection(t, collected, last)
	}
}

func awaitCollection(t *testing.T, collected <-chan struct{}, last string) {
	t.Helper()

	for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline); {
		runtime.GC() // the program host may not have read the message yet
		select {
		case <-collected:
			return
		default:
		}
	}
	t.Errorf("the value is still in memory after it was released; the last run was that of %q", last)
}
