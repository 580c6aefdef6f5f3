package slurm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/userdirs"
)

const (
	// maxLogAge is how long job output is kept after a pool's last job started.
	maxLogAge = 7 * 24 * time.Hour

	// maxLogBytes limits how much of a job's output is read to find its last lines.
	maxLogBytes = 1 << 20

	// noLogs is the log directory value that discards job output.
	noLogs = os.DevNull

	// poolPrefix is the prefix of pool IDs, which are also the names of their log directories.
	poolPrefix = "gdask-"
)

// logDirectory returns the root directory for job output, or noLogs if output is discarded.
func (c *config) logDirectory() (string, error) {
	if c.LogDirectory != "" {
		return c.LogDirectory, nil
	}

	dir, err := userdirs.Cache("slurm")
	if err != nil {
		return "", fmt.Errorf("no directory for job output: %w; set log-directory", err)
	}
	return dir, nil
}

// outputName returns the output file name for a job in an array. For sbatch, pass "%a" as
// index to cover the whole array.
func outputName(first, index string) string { return first + "." + index + ".log" }

// makeLogDirectory creates a pool's log directory, readable only by the user.
func (c *config) makeLogDirectory(pool string) error {
	dir, err := c.logDirectory()
	if err != nil || dir == noLogs {
		return err
	}
	if err := os.MkdirAll(filepath.Join(dir, pool), 0o700); err != nil {
		return fmt.Errorf("creating directory for job output: %w; set log-directory to another location", err)
	}
	return nil
}

// Logs implements clustermanager.LogReader.
func (m *manager) Logs(_ context.Context, pool, id string, lines int) ([]string, error) {
	dir, err := m.config.logDirectory()
	if err != nil {
		return nil, err
	}
	if dir == noLogs {
		return nil, errors.New("job output is discarded because log-directory is " + noLogs)
	}

	files, err := os.ReadDir(filepath.Join(dir, pool))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	for _, f := range files {
		if logID(f.Name()) == id {
			return lastLines(filepath.Join(dir, pool, f.Name()), lines)
		}
	}
	return nil, nil // the job has not started yet
}

// oomMessage leaves out the start of the line, which is "slurmstepd" up to Slurm 24.11, and then a time.
var oomMessage = lazyregexp.New(`error: .*(exceeded memory limit|Exceeded (job|step) memory limit|oom[-_]kill)`)

// findOOMMessage returns the line that Slurm wrote to a job's output when it killed the job
// for exceeding its memory, or "" if there is none. Without cgroups, this line is the
// only evidence of why the job was killed.
func (m *manager) findOOMMessage(ctx context.Context, pool, id string) string {
	lines, _ := m.Logs(ctx, pool, id, 10) // without output, the cause stays unknown
	for _, line := range lines {
		if oomMessage().MatchString(line) {
			return line
		}
	}
	return ""
}

// logID returns the job ID for an output file name, or "" for any other file.
func logID(file string) string {
	first, rest, _ := strings.Cut(file, ".")
	index, isLog := strings.CutSuffix(rest, ".log")
	n, err := strconv.Atoi(index)
	if !isLog || err != nil {
		return ""
	}
	return idAt(first, n)
}

func lastLines(path string, n int) ([]string, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}

	text, err := io.ReadAll(io.NewSectionReader(f, max(0, size-maxLogBytes), maxLogBytes))
	if err != nil {
		return nil, err
	}

	var lines []string
	for line := range strings.Lines(string(text)) {
		lines = append(lines, strings.TrimRight(line, "\r\n"))
	}
	return lines[max(0, len(lines)-max(n, 0)):], nil
}

// removeOldLogs removes the output of pools that finished long ago. jobs lists the jobs
// still known to Slurm.
func (c *config) removeOldLogs(jobs []slurmJob, now time.Time) {
	dir, err := c.logDirectory()
	if err != nil || dir == noLogs {
		return
	}

	pools, _ := os.ReadDir(dir) // the directory may not exist yet
	for _, p := range pools {
		info, err := p.Info()
		isOld := err == nil && p.IsDir() && strings.HasPrefix(p.Name(), poolPrefix) && now.Sub(info.ModTime()) > maxLogAge
		if !isOld || slices.ContainsFunc(jobs, func(j slurmJob) bool { return j.pool == p.Name() }) {
			continue
		}
		removeLogs(filepath.Join(dir, p.Name()), func(string) bool { return true })
	}
}

// removeLogs removes the selected job output files, and then the directory if it is empty.
func removeLogs(dir string, shouldRemove func(path string) bool) {
	files, _ := os.ReadDir(dir) // skip anything unreadable
	for _, f := range files {
		if path := filepath.Join(dir, f.Name()); logID(f.Name()) != "" && shouldRemove(path) {
			_ = os.Remove(path)
		}
	}
	_ = os.Remove(dir)
}

// isEmptyLog reports whether a finished job's output is empty or contains only
// cancellation notices.
func isEmptyLog(path string) bool {
	lines, err := lastLines(path, 3)
	return err == nil && !slices.ContainsFunc(lines, func(line string) bool { return !isCancellationNotice(line) })
}
