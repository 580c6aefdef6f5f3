package connect

import (
	"testing"

	"github.com/gdask/gdask/plugins"
)

func TestMayReport_OtherNamesOfClass(t *testing.T) {
	for _, c := range []struct {
		selected, reported, command string
		want                        bool
	}{
		{"subprocess", "threadpool", "", true},
		{"audit", "threadpool", "", false},
		{"audit", "gpu", "", false},
		{"audit", "audit-v2", "/opt/audit", true},
		{"audit", "threadpool", "/opt/audit", false},
	} {
		if got := mayReport(c.selected, c.reported, plugins.ClassSettings{Command: c.command}); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
