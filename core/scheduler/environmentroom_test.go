package scheduler

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/program/environment"
	"github.com/gdask/gdask/sdk/wire"
)

func TestEnvironmentOffer_RefusedOnlyIfNoWorkerHasRoom(t *testing.T) {
	for workers, want := range map[string]string{
		"":             "",
		"full":         "the store is full",
		"full full":    "any of the 2 workers",
		"full goOnly":  "the store is full",
		"full roomy":   "",
		"roomy full":   "",
		"full failing": "",
	} {
		synctest.Test(t, func(t *testing.T) {
			useDisk(t)
			s := start(t, func(o *Options) { o.Programs.Store.Directory = filepath.Join(t.TempDir(), "store") })
			for kind := range strings.FieldsSeq(workers) {
				response := map[string]any{"full": "the store is full", "roomy": ""}[kind]
				m := &wire.RegisterWorker{
					Address:      servePeer(t, s, func(string) any { return response }),
					Status:       "running",
					NThreads:     1,
					Environments: kind != "goOnly",
				}
				register(t, s, m)
			}

			spec := &environment.Spec{Python: json.RawMessage(`{"version": "3.11"}`)}
			packed, err := environment.Pack(t.Context(), s.options.Programs.Store, spec, nil)
			if err != nil {
				t.Fatal(err)
			}

			_, err = s.requests.Programs.Offer(t.Context(), "host", &delivery.Offer{Program: packed.ID, ManifestSize: packed.Size})
			if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
				t.Errorf("workers %q: got %v, want %q", workers, err, want)
			}
		})
	}
}
