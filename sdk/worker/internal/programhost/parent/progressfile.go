package parent

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// A Python process cannot send messages while a task holds the GIL. Each thread therefore
// also records its progress in a file, which the worker can read at any time to withdraw
// runs that have not started.
//
// No run executes twice, because each side writes before it reads. The thread writes the
// ID of its next run and then checks whether the run was withdrawn. The worker writes the
// withdrawal and then checks which run has started.

// Field offsets in a progress file; see CONTRACT.md. Integers are 8 bytes.
const (
	startedOffset     = 0
	withdrawnOffset   = 8
	resultsSizeOffset = 16
	keyOffset         = 24
	resultsOffset     = 4096
)

// progress is the content of a thread's progress file.
type progress struct {
	lastStarted uint64 // ID of the last run started
	key         []byte // key of the running task, followed by unspecified bytes
	results     []byte // concatenated results of the runs in the last message
}

func readProgress(path string) (p progress, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return p, err
	}
	if len(data) < resultsOffset || binary.NativeEndian.Uint64(data[resultsSizeOffset:]) > uint64(len(data)-resultsOffset) {
		return p, fmt.Errorf("progress file %s is truncated", path)
	}

	resultsSize := binary.NativeEndian.Uint64(data[resultsSizeOffset:])
	return progress{
		lastStarted: binary.NativeEndian.Uint64(data[startedOffset:]),
		key:         data[keyOffset:resultsOffset],
		results:     data[resultsOffset:][:resultsSize],
	}, nil
}

// withdraw prevents a thread from starting runs with IDs up to last, and returns its progress.
func withdraw(path string, last uint64) (progress, error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return progress{}, err
	}
	defer func() { _ = f.Close() }()

	if _, err := f.WriteAt(binary.NativeEndian.AppendUint64(nil, last), withdrawnOffset); err != nil {
		return progress{}, err
	}
	return readProgress(path)
}

// resultsOf returns the recorded results of runs, plus a NotBegun result for each run
// that has not started.
func (p progress) resultsOf(runs []uint64) (results []programhost.Result) {
	rest := p.results
	for len(rest) > 0 {
		var r programhost.Result
		var err error
		rest, err = r.UnmarshalMsg(rest)
		if err != nil {
			break // the thread will send the remaining results itself
		}
		if slices.Contains(runs, r.Run) {
			results = append(results, r)
		}
	}

	for _, id := range runs {
		if id > p.lastStarted && !slices.ContainsFunc(results, func(r programhost.Result) bool { return r.Run == id }) {
			results = append(results, programhost.Result{Run: id, Outcome: programhost.NotBegun})
		}
	}
	return results
}

// RunningKeys returns the keys of the running tasks recorded in a directory of progress
// files. It returns nil if any file is unreadable.
func RunningKeys(directory string) (keys wire.KeySet) {
	files, _ := os.ReadDir(directory)
	for _, f := range files {
		p, err := readProgress(filepath.Join(directory, f.Name()))
		if err == nil && msgp.IsNil(p.key) {
			continue
		}

		key, _, err := wire.ParseKey(p.key)
		if err != nil {
			return nil
		}
		keys = append(keys, key)
	}
	return keys
}

// groupPatience divides Settings.BlockedAfter while several runs are pending. They were expected to be short, and the
// process would have returned them by then unless a task held the GIL.
const groupPatience = 10

// watchProgress withdraws the pending runs if the program host is slow to respond before
// stop is called.
func (c *Connection) watchProgress(report func([]programhost.Result)) (stop func()) {
	limit := c.programHost.programs.settings.BlockedAfter
	stopped := false
	isEarly := true

	c.reporting.Lock() // the function must not run before timer is set
	defer c.reporting.Unlock()

	var timer *time.Timer
	timer = time.AfterFunc(limit/groupPatience, func() {
		c.reporting.Lock()
		defer c.reporting.Unlock()

		switch {
		case stopped || len(c.pending) == 0:
		case isEarly && len(c.pending) == 1:
			isEarly = false
			timer.Reset(limit - limit/groupPatience)
		default:
			c.reclaimRuns(report)
		}
	})

	return func() {
		c.reporting.Lock()
		defer c.reporting.Unlock()

		timer.Stop()
		stopped = true
		c.reported = c.reported[:0]
		c.setBlocked(false)
	}
}

// reclaimRuns reports the state of the pending runs from the progress file. Results that the
// thread later sends for those runs are ignored.
func (c *Connection) reclaimRuns(report func([]programhost.Result)) {
	p, err := withdraw(c.progressFile, slices.Max(c.pending))
	if err != nil {
		c.programHost.logger.Warn("failed to withdraw tasks from a possibly blocked thread",
			"program", c.programHost.name, "error", err)
		return
	}

	results := p.resultsOf(c.pending)
	if len(results) == 0 { // just a single slow task
		return
	}

	for i := range results {
		c.reported = append(c.reported, results[i].Run)
	}

	c.setBlocked(true) // first, so that the worker does not resend the runs here
	c.programHost.awaitOutput()
	report(results)
}

// setBlocked records whether the connection's thread is blocked.
func (c *Connection) setBlocked(blocked bool) {
	if c.blocked != blocked {
		c.blocked = blocked
		c.programHost.programs.countBlocked(blocked)
	}
}
