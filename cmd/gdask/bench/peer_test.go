package bench

import (
	"strings"
	"testing"
)

func TestPeer_ErrorAdvice(t *testing.T) {
	for _, c := range []struct {
		o    Options
		says string
	}{
		{Options{Peer: "spark", Python: "python3"}, "must be dask or ray"},
		{Options{Peer: "ray", Python: "false"}, "false -m pip install ray numpy"}, // fails like a Python without the package
		{Options{Peer: "dask", Python: "/no/python"}, "another Python with --python"},
		{Options{Peer: "dask", Python: "true", Workloads: []string{"noop"}}, "only applies to the transfer workload"},
	} {
		if err := Run(t.Context(), c.o, nil); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%+v: got %v, want an error that says %q", c.o, err, c.says)
		}
	}
}
