package engine

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/program/delivery"
)

func TestCheckRoom_AnsweredWithoutPython(t *testing.T) {
	var settings Settings
	settings.Programs.Directory = filepath.Join(t.TempDir(), "store")
	settings.Programs.Size = 1000
	w, _ := newScheduler(t, tcpTransport(t)).start(settings)

	refusal := func(unpacked string) string {
		layers := `[{"role": "package", "id": "a", "size": 100, "unpacked": ` + unpacked + `}]`
		return mustRequest(t, w, delivery.CheckRoomOp, map[string]any{"layers": layers}).Text()
	}
	if fits, large := refusal("900"), refusal("901"); fits != "" || !strings.Contains(large, "programs.store-size") {
		t.Errorf("got %q and %q", fits, large)
	}

	if toPython := routes[delivery.CheckRoomOp]; toPython == nil || toPython(w, nil) {
		t.Error("the request would start Python")
	}
}
