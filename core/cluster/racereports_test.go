package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// testRunnerFunc is a fake testing.M.
type testRunnerFunc func() int

func (run testRunnerFunc) Run() int { return run() }

func TestRaceReports_WorkerRaceFails(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv(raceOptions, "history_size=2")

	var file string
	race := func() int {
		options, path, _ := strings.Cut(os.Getenv(raceOptions), " log_path=")
		file = strings.Trim(path, "'") + ".123" // the detector's file name for process 123
		if err := os.WriteFile(file, []byte("WARNING: DATA RACE\n"), 0o600); err != nil || options != "history_size=2" {
			t.Errorf("%s: %v", os.Getenv(raceOptions), err)
		}
		return 0
	}
	if code := runWithRaceReports(testRunnerFunc(race), true); code != exitRace {
		t.Errorf("the exit status is %d", code)
	}
	if _, err := os.Stat(filepath.Dir(file)); !os.IsNotExist(err) {
		t.Errorf("the reports are still there: %v", err)
	}
}

func TestRaceReports_NoRaceKeepsExitStatus(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv(raceOptions, "")

	for _, detector := range []bool{true, false} {
		for _, want := range []int{0, 1} {
			if code := runWithRaceReports(testRunnerFunc(func() int { return want }), detector); code != want {
				t.Errorf("with the detector %v: the exit status is %d, want %d", detector, code, want)
			}
		}
	}

	t.Setenv(raceOptions, "log_path=mine")
	if code := runWithRaceReports(testRunnerFunc(func() int { return len(os.Getenv(raceOptions)) }), true); code != len("log_path=mine") {
		t.Error("the user's own file is not used")
	}
}
