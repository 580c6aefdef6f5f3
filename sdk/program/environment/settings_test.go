package environment

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPack_Version2OnlyWithSettings(t *testing.T) {
	layer := newLayer(t, Code, "0/a.py", "1")
	ids := map[string]bool{}

	for settings, version := range map[string]int{
		`{"variables": {}}`:                 1,
		`{"directory": "0"}`:                2,
		`{"variables": {"MODE": null}}`:     2,
		`{"variables": {"MODE": ""}}`:       2,
		`{"variables": {"MODE": "hidden"}}`: 2,
	} {
		spec := newSpec(layer)
		if err := json.Unmarshal([]byte(settings), spec); err != nil {
			t.Fatal(err)
		}

		packed := must(Pack(t.Context(), newStore(t), spec, nil))
		text := string(must(os.ReadFile(filepath.Join(packed.Directory, packed.ID))))
		hasNewFields := strings.Contains(text, `"directory"`) || strings.Contains(text, `"variables"`)
		if packed.Manifest.Version != version || hasNewFields != (version == 2) || strings.Contains(text, "hidden") || ids[packed.ID] {
			t.Errorf("%s: got %s", settings, text)
		}
		ids[packed.ID] = true
	}
}

func TestPack_RefusesSettings(t *testing.T) {
	for settings, want := range map[string]string{
		`{"directory": "0/../.."}`:                   "outside the code directory",
		`{"variables": {"GDASK_TOKEN": "hidden"}}`:   "GDASK_TOKEN cannot be sent",
		`{"variables": {"PATH": null}}`:              "PATH cannot be sent",
		`{"variables": {"PYTHONPATH": "hidden"}}`:    "PYTHONPATH cannot be sent",
		`{"variables": {"MODE=hidden": null}}`:       `"MODE" is not only the name`,
		`{"variables": {"MODE": "hidden\udcff"}}`:    "not UTF-8",
		`{"variables": {"MODE": "hidden\u0000two"}}`: "not UTF-8",

		`{"variables": {"MODE": "` + strings.Repeat("hidden", 11_000) + `"}}`: "the limit is 65536",
	} {
		spec := newSpec()
		if err := json.Unmarshal([]byte(settings), spec); err != nil {
			t.Fatal(err)
		}

		_, err := Pack(t.Context(), newStore(t), spec, nil)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%.60s: got %.200v, want %q", settings, err, want)
		}
	}
}

func TestReadManifest_Version2(t *testing.T) {
	m := must(ReadManifest(bytes.NewReader(must(os.ReadFile("testdata/manifest-2.json")))))
	if m.Directory != "0/jobs" || !slices.Equal(m.Variables, []string{"MODE", "OTHER"}) || len(m.LayersOf(Code)) != 2 {
		t.Errorf("got %+v", m)
	}
}

func TestUnpack_DataFilesOfCodeAreNotShared(t *testing.T) {
	h := newHost(t)
	data := newLayer(t, Code, "p/rates.json", "sent")
	first := h.unpack(data)

	os.Chmod(first.Path+"/p/rates.json", 0o644) // root needs no permission
	write(t, first.Path+"/p/rates.json", "overwritten")

	if got := h.unpack(data, newLayer(t, Code, "p/other.py", "")).read("p/rates.json"); got != "sent" {
		t.Errorf("another environment has %q", got)
	}
}
