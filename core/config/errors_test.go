package config

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/field"
)

func TestExplain_KeepsTextAfterTheOption(t *testing.T) {
	const own = "scheduler: worker: no license"
	err := field.Errorf("cluster: %s: %s", field.Name("Host"), own)

	got := new(Loaded).Explain(err, func(field.Name) string { return "cluster.host" }).Error()
	if !strings.HasSuffix(got, ": "+own) || strings.HasPrefix(got, "cluster: ") {
		t.Errorf("got %q", got)
	}
}
