package journal

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

func TestSalvage_KeepsWhatPrecedesDamage(t *testing.T) {
	truncate := func(path string) error { return os.Truncate(path, 100) }
	for name, c := range map[string]struct {
		logs, damaged int
		damage        func(path string) error
	}{
		"truncated":      {3, 1, truncate},
		"middle missing": {3, 1, os.Remove},
		"last missing":   {3, 2, os.Remove},
		"only missing":   {1, 0, os.Remove},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{Directory: filepath.Join(t.TempDir(), "journal"), Log: hclog.NewNullLogger()}
			var last wire.Epoch
			for i := range c.logs {
				j, _, err := Open(t.Context(), o)
				must(t, err)
				last = j.Begin()
				save(j, step(i)...)
				must(t, j.Close(t.Context()))
			}
			logs, _ := filepath.Glob(filepath.Join(o.Directory, "0*"))
			must(t, c.damage(logs[c.damaged]))

			if _, _, err := Open(t.Context(), o); err == nil || !strings.Contains(err.Error(), "gdask salvage") {
				t.Fatalf("got %v, want a refusal", err)
			}
			_, lost, err := Salvage(t.Context(), o, func(*record.State) []string { return nil })
			must(t, err)

			j, r, err := Open(t.Context(), o)
			must(t, err)
			if steps(t, r) != c.damaged || len(lost) == 0 || !strings.Contains(r.Incomplete, "salvaged") {
				t.Errorf("kept %d steps, lost %q, incomplete: %q", steps(t, r), lost, r.Incomplete)
			}
			if next := j.Begin(); c.logs > 1 && !last.Precedes(next) {
				t.Errorf("epoch %v does not follow %v", next, last)
			}
			must(t, j.Close(t.Context()))
		})
	}
}
