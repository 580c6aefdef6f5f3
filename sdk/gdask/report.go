package gdask

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/dump"
	"github.com/gdask/gdask/sdk/wire"
)

// TaskRun is one finished run of a task.
type TaskRun struct {
	Key    string
	Worker string // address
	Erred  bool
	Nbytes int64  // size of the result in bytes
	Type   string // of the result
	Phases []TaskPhase
}

// TaskPhase is one part of a run. The times are those of the worker's clock.
type TaskPhase struct {
	// Action is "compute", "transfer" when the worker fetched an input from the worker
	// Source, or another one that the worker reports.
	Action, Source string
	Start, Stop    time.Time
}

// TaskStream returns the runs of tasks since it was started.
type TaskStream struct {
	c     *Client
	first int64
}

// StartTaskStream starts to record the runs of all tasks of the cluster. The scheduler
// keeps only the latest ones; the option TaskStreamLength of the scheduler says how
// many.
func (a Admin) StartTaskStream(ctx context.Context) (*TaskStream, error) {
	first, err := a.c.client.Call(ctx, "get_task_stream_index")
	return &TaskStream{a.c, int64(numberOf(first.Raw))}, err
}

// Runs returns all runs that have finished since the start, oldest first.
func (s *TaskStream) Runs(ctx context.Context) ([]TaskRun, error) {
	answer, err := s.c.client.Call(ctx, "get_task_stream", "start_index", s.first)
	if err != nil {
		return nil, err
	}
	rows := items(answer.Raw)
	runs := make([]TaskRun, len(rows))
	for i, row := range rows {
		if runs[i], err = decodeRun(row); err != nil {
			return nil, fmt.Errorf("gdask: run of a task: %w", err)
		}
	}
	return runs, nil
}

func decodeRun(raw []byte) (TaskRun, error) {
	field := func(raw []byte, name string) []byte {
		o, _ := wire.Opaque{Raw: raw}.Field(name)
		return o.Raw
	}
	k, _, err := wire.ParseKey(field(raw, "key"))
	r := TaskRun{
		Key: k.String(), Worker: textOf(field(raw, "worker")), Erred: textOf(field(raw, "status")) == "error",
		Nbytes: int64(numberOf(field(raw, "nbytes"))), Type: textOf(field(raw, "typename")),
	}
	for _, p := range items(field(raw, "startstops")) {
		r.Phases = append(r.Phases, TaskPhase{textOf(field(p, "action")), textOf(field(p, "source")), timeOf(field(p, "start")), timeOf(field(p, "stop"))})
	}
	return r, err
}

// PerformanceReport calls do and writes an HTML page about what the cluster did in that
// time: why it was not faster, where and when each task ran, the time spent for each function, workers,
// transfers and the scheduler's log. When do returns an error, the page is written all
// the same, and PerformanceReport returns that error.
func (a Admin) PerformanceReport(ctx context.Context, file string, do func(ctx context.Context) error) error {
	code := "?"
	if _, path, line, ok := runtime.Caller(1); ok {
		code = callingCode(path, line)
	}
	if _, err := a.StartTaskStream(ctx); err != nil {
		return err
	}
	start := time.Now()
	failed := do(ctx)
	page, err := a.PerformancePage(context.WithoutCancel(ctx), start, code)
	if err == nil {
		err = os.WriteFile(file, []byte(page), 0o644)
	}
	if err != nil {
		err = fmt.Errorf("gdask: performance report: %w", err)
	}
	return errors.Join(failed, err)
}

// PerformancePage returns the HTML page of [Admin.PerformanceReport] about what the cluster has done since a time. Its task stream has
// the latest 5,000 runs, or 20,000 if somebody had called [Admin.StartTaskStream]. code is a text about what ran.
func (a Admin) PerformancePage(ctx context.Context, since time.Time, code string) (string, error) {
	page, err := a.c.client.Call(ctx, "performance_report", "start", float64(since.UnixNano())/1e9, "last_count", 0, "code", code)
	return page.Text(), err
}

// maxCodeLines is how many lines of the program a report shows.
const maxCodeLines = 20

// callingCode returns the place in the program that asked for a report, and the lines
// there when the source file exists.
func callingCode(path string, line int) string {
	code := fmt.Sprintf("%s:%d", path, line)
	source, err := os.ReadFile(path)
	if err != nil {
		return code
	}
	lines := strings.Split(string(source), "\n")
	if line < 1 || line > len(lines) {
		return code
	}
	return code + "\n\n" + strings.Join(lines[line-1:min(len(lines), line-1+maxCodeLines)], "\n")
}

// DumpOptions are the options of [Admin.DumpClusterState].
type DumpOptions struct {
	// Format is "msgpack", "yaml" or "json". "" means the one that the file's name ends
	// with, else msgpack.
	Format string
	// Exclude are names of fields to leave out; nil means "run_spec".
	Exclude []string
	// OnScheduler makes the scheduler write the file, in the directory that its option
	// dump-directory names.
	OnScheduler bool
}

// DumpClusterState writes the state of the scheduler and of all workers to a file that
// Dask's tools can read. It returns the file's name, to which it may add a suffix.
// Passwords and tokens in the workers' configuration are left out.
func (a Admin) DumpClusterState(ctx context.Context, path string, o DumpOptions) (string, error) {
	name, format, err := dump.FileName(path, o.Format)
	if err != nil {
		return "", fmt.Errorf("gdask: %w", err)
	}
	exclude := o.Exclude
	if exclude == nil {
		exclude = []string{"run_spec"}
	}
	if o.OnScheduler {
		_, err := a.c.client.Call(ctx, "dump_cluster_state_to_url", "url", path, "exclude", exclude, "format", format)
		return name, err
	}
	state, err := a.c.client.Call(ctx, "get_cluster_state", "exclude", exclude)
	if err != nil {
		return "", err
	}
	dir, err := os.OpenRoot(filepath.Dir(name))
	if err == nil {
		err = errors.Join(dump.Create(dir, filepath.Base(name), format, state.Raw), dir.Close())
	}
	if err != nil {
		return "", fmt.Errorf("gdask: dump of the cluster's state: %w", err)
	}
	return name, nil
}
