package cluster

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

const (
	raceOptions = "GORACE"   // environment variable with race detector options
	raceLogPath = "log_path" // option that writes one report file per process
	exitRace    = 66         // exit code of a process with data races
)

// raceReports collects race detector reports from worker processes. go test notices only
// races in the test process itself, and hides the output of passing tests.
type raceReports struct {
	dir string // one file per racy process; "" if detection is off or the user set log_path
}

// collectRaceReports directs child processes to write their race reports to files.
func collectRaceReports(detector bool) (*raceReports, error) {
	options := os.Getenv(raceOptions)
	if !detector || strings.Contains(options, raceLogPath) {
		return &raceReports{}, nil
	}

	dir, err := os.MkdirTemp("", "gdask-races-")
	if err != nil {
		return nil, err
	}

	file := "'" + filepath.Join(dir, "process") + "'" // the detector splits options on spaces, commas and colons
	err = os.Setenv(raceOptions, strings.TrimSpace(options+" "+raceLogPath+"="+file))
	return &raceReports{dir: dir}, err
}

// print prints and deletes all reports. It returns the number of processes that had races.
func (r *raceReports) print(w io.Writer) (processes int, err error) {
	if r.dir == "" {
		return 0, nil
	}

	defer func() { _ = os.RemoveAll(r.dir) }()

	files, err := filepath.Glob(filepath.Join(r.dir, "process.*"))
	if err != nil {
		return 0, err
	}

	for _, file := range files {
		report, err := os.ReadFile(file)
		if err != nil {
			return 0, err
		}
		_, _ = fmt.Fprintf(w, "in a worker process:\n%s", report)
	}
	return len(files), nil
}

// runWithRaceReports runs the tests and returns their exit code, or exitRace if they passed
// but a worker process had a race.
func runWithRaceReports(tests interface{ Run() int }, detector bool) int {
	reports, err := collectRaceReports(detector)
	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, err)
		return 1
	}

	code := tests.Run()
	races, err := reports.print(os.Stderr)
	switch {
	case err != nil:
		_, _ = fmt.Fprintln(os.Stderr, err)
		return 1
	case races > 0 && code == 0:
		return exitRace
	}
	return code
}
