//go:build unix

package statefile

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal"
)

func TestMigrate_RepeatsAfterInterruption(t *testing.T) {
	log := hclog.NewNullLogger()
	for _, leftover := range []string{partialSuffix, ""} {
		useHome(t)
		e, _ := Choose(Query{Addresses: []string{"a:1"}})
		old := newEntry(LegacyDirectory(), e.Name)
		putLog(t, old, "state")
		succeed(t, Copy(old.Journal(), e.Journal()+leftover))

		unlock, err := journal.Lock(t.Context(), old.Journal(), log)
		succeed(t, err)
		expired, cancel := context.WithCancel(t.Context())
		cancel()
		if err := e.Migrate(expired, log); err == nil || !old.HasState() {
			t.Fatal("moved a journal that is in use")
		}
		unlock()

		succeed(t, e.Migrate(t.Context(), log))
		if got, _ := os.ReadFile(filepath.Join(e.Journal(), "log")); string(got) != "state" || old.HasState() {
			t.Errorf("got %q; original remains: %t", got, old.HasState())
		}
	}
}
