package session

import (
	"testing"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

func TestCapabilities_AreInferredOnlyForEarlierReleases(t *testing.T) {
	extra := map[string]any{wire.WorkerRunsBatches: true, wire.WorkerPythonStart: wire.PythonOnDemand}
	expect := func(want state.Capabilities) {
		t.Helper()
		encoded, _ := wire.OpaqueOf(extra)
		if got := CapabilitiesOf(&wire.RegisterWorker{Extra: encoded}, Origin{GDask: true}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}

	expect(state.Capabilities{GDask: true, RunsBatches: true, ReportsEpoch: true, EnforcesPythonBan: true})

	extra[wire.WorkerCapabilities] = []any{wire.DownloadsAhead, "of a later release"}
	expect(state.Capabilities{GDask: true, RunsBatches: true, DownloadsAhead: true})
}
