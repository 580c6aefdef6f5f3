package programs

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/program/environment"
)

// pack adds an environment with one file to the named store.
func (c *cluster) pack(store, content string) *environment.Packed {
	c.t.Helper()
	os.WriteFile(c.path("a.py"), []byte(content), 0o600)

	spec := &environment.Spec{
		Description: environment.Description{Send: "code", Name: "project", Python: json.RawMessage(`{"version": "3.11"}`)},
		Layers:      []environment.LayerSpec{{Name: "numpy 2.0", Role: environment.Code, Files: [][]string{{"a.py", c.path("a.py")}}}},
	}
	packed, err := environment.Pack(c.t.Context(), program.StoreOptions{Directory: c.path(store)}, spec, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	return packed
}

// unpack returns the file that pack added, or the error, as a new worker host gets it.
func (c *cluster) unpack(id string) string {
	os.RemoveAll(c.path("worker"))
	m, err := environment.Fetch(c.t.Context(), c.fetcher("worker"), id)
	if err != nil {
		return err.Error()
	}
	dir, err := environment.Unpack(c.t.Context(), c.fetcher("worker"), m.Layers, environment.UnpackOptions{})
	if err != nil {
		return err.Error()
	}
	defer dir.Close()

	content, _ := os.ReadFile(dir.Path + "/a.py")
	return string(content)
}

// sweepAndEvict sweeps after the offers' grace period, and then evicts all that the store allows.
func (c *cluster) sweepAndEvict(inUse string) {
	<-time.After(offerGrace) // the clock is synctest's
	c.programs.Sweep(c.t.Context(), func() (map[string]bool, bool) { return map[string]bool{inUse: true}, true })
	store, _ := program.OpenStore(program.StoreOptions{Directory: c.path("scheduler"), Size: 1})
	store.MakeRoom(0)
}

func TestEnvironment_KeptWhileInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, options.Programs{})
		packed := c.pack("scheduler", "code")
		reply, err := c.programs.Offer(t.Context(), "", &delivery.Offer{Client: "a", Program: packed.ID, ManifestSize: packed.Size})
		if err != nil || !reply.Environment || len(reply.Missing) > 0 {
			t.Fatalf("got %+v, %v with a shared store", reply, err)
		}

		for _, user := range []string{"a", packed.ID} {
			c.sweepAndEvict(user)
			if got := c.unpack(packed.ID); got != "code" {
				t.Errorf("used by %.12s: %s", user, got)
			}
		}

		os.RemoveAll(c.path("scheduler"))
		if got := c.unpack(packed.ID); got != "code" {
			t.Errorf("after the store was deleted: %s", got)
		}

		c.sweepAndEvict("other")
		if got := c.unpack(packed.ID); !strings.Contains(got, "create a new client") {
			t.Errorf("unused: %s", got)
		}
	})
}

func TestEnvironment_BaseOutlivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, options.Programs{})
		c.programs.SaveIn(c.path("state"))
		replaced, base := c.pack("client", "replaced"), c.pack("client", "base")
		for _, id := range []string{replaced.ID, base.ID} {
			if err := c.addClient("").SendBaseEnvironment(t.Context(), id); err != nil {
				t.Fatal(err)
			}
		}
		c.sweepAndEvict("other")

		saved := new(record.State)
		for _, e := range c.programs.entries {
			saved.Apply(e.record())
		}

		next := newCluster(t, options.Programs{})
		next.programs.SaveIn(c.path("state"))
		next.programs.Recover(saved)
		next.sweepAndEvict("other")

		if got := next.unpack(base.ID); got != "base" {
			t.Error(got)
		}
		if next.unpack(replaced.ID) == "replaced" {
			t.Error("an earlier base environment was kept")
		}
		if list := next.programs.List(); list[0].Name != "project" || strings.Join(list[0].Platforms, ",") != "python3.11/code" {
			t.Errorf("got %+v", list)
		}
	})
}

func TestEnvironment_Limits(t *testing.T) {
	content, _ := provide(t, 2000)
	for want, o := range map[string]options.Programs{
		"programs.senders: nobody": {Senders: options.Nobody},
		"numpy 2.0 is 2":           {MaxSize: 1000},
		"programs.store-size":      {Store: program.StoreOptions{Size: 1000}},
	} {
		c := newCluster(t, o)
		err := c.addClient("a").SendBaseEnvironment(t.Context(), c.pack("client", content).ID)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
