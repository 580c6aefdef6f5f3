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

// A Python process cannot send messages while a task holds the interpreter lock. So each thread also records its progress in a
// file, which the worker can read at any time to withdraw the runs that have not begun.
//
// No run is executed twice, because each side writes before it reads. The thread writes the ID of its next run, and then checks
// whether that was withdrawn. The worker writes the withdrawal, and then checks which run has begun.

// Where the parts of a progress file begin, see CONTRACT.md. The numbers have 8 bytes.
const (
	begunAt       = 0
	withdrawnAt   = 8
	resultsSizeAt = 16
	keyAt         = 24
	resultsAt     = 4096
)

// progress is what a thread has written into its file.
type progress struct {
	begun   uint64 // ID of the last run
	key     []byte // of the task that runs, and bytes that mean nothing
	results []byte // of runs of the last message, one after the other
}

func readProgress(path string) (p progress, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return p, err
	}
	if len(data) < resultsAt || binary.NativeEndian.Uint64(data[resultsSizeAt:]) > uint64(len(data)-resultsAt) {
		return p, fmt.Errorf("%s is not a whole progress file", path)
	}
	results := data[resultsAt:][:binary.NativeEndian.Uint64(data[resultsSizeAt:])]
	return progress{begun: binary.NativeEndian.Uint64(data[begunAt:]), key: data[keyAt:resultsAt], results: results}, nil
}

// withdraw keeps a thread from beginning the runs up to an ID, and returns how far it has come.
func withdraw(path string, last uint64) (progress, error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return progress{}, err
	}
	defer func() { _ = f.Close() }()
	if _, err := f.WriteAt(binary.NativeEndian.AppendUint64(nil, last), withdrawnAt); err != nil {
		return progress{}, err
	}
	return readProgress(path)
}

// resultsOf returns the results that the file has for these runs, and a NotBegun result for each run that has not begun.
func (p progress) resultsOf(runs []uint64) (results []programhost.Result) {
	for rest := p.results; len(rest) > 0; {
		var r programhost.Result
		var err error
		if rest, err = r.UnmarshalMsg(rest); err != nil {
			break // the thread sends these results itself
		}
		if slices.Contains(runs, r.Run) {
			results = append(results, r)
		}
	}
	for _, id := range runs {
		if id > p.begun && !slices.ContainsFunc(results, func(r programhost.Result) bool { return r.Run == id }) {
			results = append(results, programhost.Result{Run: id, Outcome: programhost.NotBegun})
		}
	}
	return results
}

// RunningKeys returns the keys of the running tasks in a directory of progress files; none if one of them cannot be read.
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

// watchProgress has the pending runs taken back if the program host is slow to answer, until stop is called.
func (c *Connection) watchProgress(report func([]programhost.Result)) (stop func()) {
	stopped := false
	timer := time.AfterFunc(c.programHost.programs.settings.BlockedAfter, func() {
		c.reporting.Lock()
		defer c.reporting.Unlock()
		if !stopped && len(c.pending) > 0 {
			c.takeBack(report)
		}
	})
	return func() {
		timer.Stop()
		c.reporting.Lock()
		defer c.reporting.Unlock()
		stopped, c.reported = true, c.reported[:0]
		c.setBlocked(false)
	}
}

// takeBack reports what the progress file says of the pending runs. The thread's own results of these are ignored when they come.
func (c *Connection) takeBack(report func([]programhost.Result)) {
	p, err := withdraw(c.progressFile, slices.Max(c.pending))
	if err != nil {
		c.programHost.logger.Warn("tasks wait for a thread that may be blocked", "program", c.programHost.name, "error", err)
		return
	}
	results := p.resultsOf(c.pending)
	if len(results) == 0 { // a single task takes long
		return
	}
	for i := range results {
		c.reported = append(c.reported, results[i].Run)
	}
	c.setBlocked(true) // first, so that the worker does not send the runs here again
	report(results)
}

// setBlocked notes whether the thread of the connection is blocked.
func (c *Connection) setBlocked(blocked bool) {
	if c.blocked != blocked {
		c.blocked = blocked
		c.programHost.programs.countBlocked(blocked)
	}
}
