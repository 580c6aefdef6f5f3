package plugins

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// Settings are sent as JSON to workers started by a cluster manager, including workers
// from older releases.
func TestSettings_JSONPreservesStrings(t *testing.T) {
	version := unquoted.Value{Text: "3.10", YAML: json.Number("3.1")}
	s := Settings{
		Strict: true,
		Classes: map[string]ClassSettings{
			"a": {Command: "/a", Config: map[string]any{"version": version, "list": []any{"x", version}}},
			"b": {Config: map[string]any{"n": json.Number("12345678901234567890")}},
		},
		Protocols: map[string]ProtocolSettings{"p": {
			Run:           RunProcess,
			ClassSettings: ClassSettings{Config: map[string]any{"version": version}},
		}},
		Managers: map[string]ManagerSettings{"m": {}},
	}

	text, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}

	var got Settings
	if err := json.Unmarshal(text, &got); err != nil || !reflect.DeepEqual(got, s) {
		t.Errorf("%v\ngot  %+v\nwant %+v", err, got, s)
	}

	type released Settings // drop the methods
	var old released
	if err := json.Unmarshal(text, &old); err != nil || old.Classes["a"].Config["version"] != 3.1 ||
		old.Protocols["p"].Run != RunProcess {
		t.Errorf("an older release reads %+v, %v", old, err)
	}
}
