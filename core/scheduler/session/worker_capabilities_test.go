package session

import (
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestCapabilitiesOf_OnlyTheEngineNeedNotAnnounceBatches(t *testing.T) {
	announcement, err := wire.OpaqueOf(map[string]any{wire.WorkerRunsBatches: true})
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		extra                 wire.Opaque
		isEngine, runsBatches bool
	}{
		"the engine":            {wire.Opaque{}, true, true},
		"a plugin's own worker": {announcement, false, true},
		"Dask's worker":         {wire.Opaque{}, false, false},
	} {
		got := CapabilitiesOf(&wire.RegisterWorker{Extra: c.extra}, Origin{GDask: c.isEngine})
		if got.Engine != c.isEngine || got.RunsBatches != c.runsBatches {
			t.Errorf("%s has %+v", name, got)
		}
	}
}
