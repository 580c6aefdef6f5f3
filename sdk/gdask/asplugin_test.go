package gdask_test

import (
	"os"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/plugins"
)

// A program that calls cluster.Main also works as a worker plugin when configured as one.
func TestProgram_AsPlugin(t *testing.T) {
	self, err := os.Executable()
	must(t, err)

	ctx := testContext(t, time.Minute)
	c := newClient(t, ctx, cluster.LocalOptions{
		Workers:     1,
		Threads:     1,
		WorkerClass: "first",
		Plugins:     plugins.Settings{Classes: map[string]plugins.ClassSettings{"first": {Command: self}}},
	})
	if got, err := inc.Submit(c, 1).Result(ctx); err != nil || got != 2 {
		t.Errorf("got %d, %v", got, err)
	}
}
