package loop

import (
	"testing"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/wire"
)

// Dask workers send pickled results, which Go cannot read, and gdask workers send results
// that Python cannot read.
func TestSend_SmallResultsOnlyIfSupported(t *testing.T) {
	class := wire.StringOpaque("pickled class")
	for name, c := range map[string]struct {
		client       *session.Client
		python, goes bool // whether the client gets results from Dask and gdask workers
	}{
		"Dask's client":         {client: &session.Client{}},
		"gdask's Python client": {client: &session.Client{SmallResults: true}, python: true},
		"a client in Go":        {client: &session.Client{GDask: true}, goes: true},
	} {
		t.Run(name, func(t *testing.T) {
			for worker, want := range map[string]bool{"Dask": c.python, "gdask": c.goes} {
				value := wire.StringOpaque("result")
				m := &wire.KeyInMemory{Key: wire.StrKey("x"), Value: &value}
				if worker == "Dask" {
					m.Type = class
				}

				dropClientExtensions(c.client, m)
				if (m.Value != nil) != want {
					t.Errorf("the result of a worker of %s is sent: %t, want %t", worker, m.Value != nil, want)
				}
			}
		})
	}
}
