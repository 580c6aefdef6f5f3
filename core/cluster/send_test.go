package cluster

import (
	"testing"

	"github.com/gdask/gdask/sdk/program/environment"
)

func TestCheckTaskSettings_RefusesClassesThatMayIgnoreThem(t *testing.T) {
	classes := map[string]bool{"subprocess": false, "python": false, "my.Class": false, "dask": true, "my.Class,audit": true}
	for class, isRefused := range classes {
		c := &pluginSet{pools: []poolSettings{{WorkerClass: class}}}
		if err := c.checkTaskSettings(&environment.Spec{}); err != nil {
			t.Errorf("%s without settings: %v", class, err)
		}

		for _, spec := range []*environment.Spec{
			{Directory: "0"},
			{Variables: map[string]*string{"MODE": nil}},
		} {
			if err := c.checkTaskSettings(spec); (err != nil) != isRefused {
				t.Errorf("%s: got %v", class, err)
			}
		}
	}
}
