package programs

import (
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/status"
)

func TestEnvironment_RefusedBeforeLayersAreUploaded(t *testing.T) {
	content, _ := provide(t, 5000)
	full := newCluster(t, options.Programs{Store: program.StoreOptions{Size: 2000}})
	fullWorkers := newCluster(t, options.Programs{})
	fullWorkers.noRoom = errors.New("no room on the workers")

	for _, c := range []*cluster{full, fullWorkers} {
		packed := c.pack("client", content)
		err := c.addClient("a").SendBaseEnvironment(t.Context(), packed.ID)
		if err == nil || !strings.Contains(err.Error(), "no room") {
			t.Errorf("got %v", err)
		}

		store, _ := c.programs.openStore()
		if store.Has(packed.Manifest.Layers[0].ID) || len(c.programs.List()) > 0 || len(c.events) > 0 {
			t.Errorf("the environment was accepted despite %v", err)
		}
	}
}

func TestEnvironment_AcceptedOnce(t *testing.T) {
	c := newCluster(t, options.Programs{})
	packed := c.pack("client", "code")
	for range 2 {
		if err := c.addClient("a").SendBaseEnvironment(t.Context(), packed.ID); err != nil {
			t.Fatal(err)
		}
		c.noRoom = errors.New("only a small worker has reconnected so far")
	}

	if len(c.events) != 1 || c.events[0].Type != status.EnvironmentSent || !strings.Contains(c.events[0].Text, "project") {
		t.Errorf("got events %+v", c.events)
	}
	if info := c.programs.List()[0]; !info.Environment || info.CodeKey == "" {
		t.Errorf("got %+v", info)
	}
}

func TestEnvironment_LayersHaveNoDefaultLimit(t *testing.T) {
	c := newCluster(t, options.Programs{})
	manifest := c.pack("client", "code").Manifest
	manifest.Layers[0].Size = defaultMaxExecutable + 1

	store, _ := c.programs.openStore()
	id, size, err := store.ForData().Put(t.Context(), func(w io.Writer) error { return json.NewEncoder(w).Encode(manifest) })
	if err != nil {
		t.Fatal(err)
	}

	// The test's disk may be small.
	_, err = c.programs.Offer(t.Context(), "", &delivery.Offer{Program: id, ManifestSize: size})
	if err != nil && !strings.Contains(err.Error(), "no room") {
		t.Error(err)
	}
}
