package programs

import (
	"errors"
	"os"
	"testing"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/program"
)

func TestSavedExecutables_OutliveStoreUntilUnused(t *testing.T) {
	c := newCluster(t, options.Programs{})
	c.programs.SaveIn(c.path("state"))
	c.connected = 1 // has the program built in, unlike a later worker
	content, id := provide(t, 100)
	if err := errors.Join(c.addClient("a").Leave(t.Context(), id), os.RemoveAll(c.path("scheduler"))); err != nil {
		t.Fatal(err)
	}
	c.clients = nil

	c.programs.Sweep(t.Context(), func() (map[string]bool, bool) { return map[string]bool{id: true}, true })
	c.programs.Sweep(t.Context(), func() (map[string]bool, bool) { return nil, false })
	if got, err := c.open("worker", id); got != content {
		t.Errorf("the program is lost: %v", err)
	}

	c.programs.Sweep(t.Context(), func() (map[string]bool, bool) { return nil, true })
	if c.programs.saved.has(id) {
		t.Error("an unused program was kept")
	}
}

func TestStoreSize_AppliesToLocalClients(t *testing.T) {
	c := newCluster(t, options.Programs{Store: program.StoreOptions{Size: 150}})
	x := c.addClient("a")
	x.Store.Directory = c.path("scheduler")
	for range 2 {
		_, id := provide(t, 100)
		if err := x.Leave(t.Context(), id); err != nil {
			t.Fatal(err)
		}
	}

	if list := c.programs.List(); list[0].Stored && list[1].Stored {
		t.Error("the store exceeds its limit")
	}
}
