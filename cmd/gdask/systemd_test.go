package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// unitLines returns the settings of a unit in examples/systemd, except those that must
// differ between user and system units.
func unitLines(t *testing.T, path string) []string {
	t.Helper()

	text, err := os.ReadFile(filepath.Join(checkout(t), "examples", "systemd", path))
	if err != nil {
		t.Fatal(err)
	}

	return slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool {
		return slices.ContainsFunc([]string{"#", "Description=", "User=", "ExecSearchPath="},
			func(prefix string) bool { return strings.HasPrefix(line, prefix) })
	})
}

func TestSystemd_UserAndSystemUnitsMatch(t *testing.T) {
	for _, name := range []string{"gdask-scheduler", "gdask-worker"} {
		user := unitLines(t, "user/"+name+".service")
		system := unitLines(t, "system/"+name+"@.service")
		if !slices.Equal(user, system) {
			t.Errorf("the units %s differ between user and system:\n%s\n\n%s",
				name, strings.Join(user, "\n"), strings.Join(system, "\n"))
		}

		// Without these, systemd would signal all processes, kill them while they save
		// their tasks, or restart them after gdask stop.
		for _, must := range []string{"KillMode=mixed", "TimeoutStopSec=2min", "Restart=on-failure"} {
			if !slices.Contains(user, must) {
				t.Errorf("%s lacks %s", name, must)
			}
		}
	}
}
