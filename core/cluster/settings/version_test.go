package settings

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/gdask/gdask/plugins/versions"
)

// A release that computed other digests would start a version that an earlier one has rejected.
func TestStoredSettings_Format1(t *testing.T) {
	text, err := os.ReadFile("../testdata/versions-v1/versions.json")
	if err != nil {
		t.Fatal(err)
	}
	var history versions.History
	if err := json.Unmarshal(text, &history); err != nil {
		t.Fatal(err)
	}

	s, err := configured(t, "")
	if err != nil {
		t.Fatal(err)
	}

	want := history.Accepted.Settings
	o, _, err := s.Source(func(*Settings) error { return nil }).(source).ReadStored(want, false)
	if err != nil {
		t.Fatal(err)
	}

	got := o.Source.(source).Settings()
	if o.WorkerClass != "model.Model" || got.Digest != want.Digest || got.Sizes != want.Sizes {
		t.Errorf("restored class %q with the digests %s and %s, want %s and %s", o.WorkerClass, got.Digest, got.Sizes, want.Digest, want.Sizes)
	}
	if !strings.Contains(string(got.Values), `"worker-config.rate":{"source":1,"name":"/srv/project/c.yaml","line":3}`) {
		t.Errorf("the origins are lost: %s", got.Values)
	}
}
