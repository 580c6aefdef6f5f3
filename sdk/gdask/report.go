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

// A TaskRun describes one completed execution of a task.
type TaskRun struct {
	Key    string
	Worker string // worker address
	Erred  bool
	Nbytes int64  // result size in bytes
	Type   string // result type
	Phases []TaskPhase
}

// A TaskPhase is one phase of a [TaskRun]. Its times come from the worker's clock.
type TaskPhase struct {
	// Action is "compute", "transfer", or another action reported by the worker. For a
	// transfer, Source is the worker from which an input was fetched.
	Action, Source string
	Start, Stop    time.Time
}

// A TaskStream provides the task runs recorded since it was started.
type TaskStream struct {
	c     *Client
	first int64
}

// StartTaskStream starts recording all task runs in the cluster. The scheduler keeps only
// the most recent runs, up to its TaskStreamLength option.
func (a Admin) StartTaskStream(ctx context.Context) (*TaskStream, error) {
	first, err := a.c.client.Call(ctx, "get_task_stream_index")
	return &TaskStream{c: a.c, first: int64(numberOf(first.Raw))}, err
}

// Runs returns the runs that have finished since the stream was started, oldest first.
func (s *TaskStream) Runs(ctx context.Context) ([]TaskRun, error) {
	reply, err := s.c.client.Call(ctx, "get_task_stream", "start_index", s.first)
	if err != nil {
		return nil, err
	}

	rows := items(reply.Raw)
	runs := make([]TaskRun, len(rows))
	for i, row := range rows {
		if runs[i], err = decodeRun(row); err != nil {
			return nil, fmt.Errorf("gdask: decode task run: %w", err)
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
		Key:    k.String(),
		Worker: textOf(field(raw, "worker")),
		Erred:  textOf(field(raw, "status")) == "error",
		Nbytes: int64(numberOf(field(raw, "nbytes"))),
		Type:   textOf(field(raw, "typename")),
	}
	for _, p := range items(field(raw, "startstops")) {
		r.Phases = append(r.Phases, TaskPhase{
			Action: textOf(field(p, "action")),
			Source: textOf(field(p, "source")),
			Start:  timeOf(field(p, "start")),
			Stop:   timeOf(field(p, "stop")),
		})
	}
	return r, err
}

// PerformanceReport calls do and writes an HTML report of the cluster's activity during
// the call to the named file. The report covers bottlenecks, where and when each task
// ran, time per function, workers, transfers and the scheduler's log. If do returns an
// error, PerformanceReport still writes the report and returns that error.
func (a Admin) PerformanceReport(ctx context.Context, file string, do func(ctx context.Context) error) error {
	code := "?"
	if _, path, line, ok := runtime.Caller(1); ok {
		code = callingCode(path, line)
	}

	if _, err := a.StartTaskStream(ctx); err != nil {
		return err
	}

	start := time.Now()
	runErr := do(ctx)

	page, err := a.PerformancePage(context.WithoutCancel(ctx), start, code)
	if err == nil {
		err = os.WriteFile(file, []byte(page), 0o644)
	}
	if err != nil {
		err = fmt.Errorf("gdask: performance report: %w", err)
	}
	return errors.Join(runErr, err)
}

// PerformancePage returns the same HTML report as [Admin.PerformanceReport], covering
// activity since the given time. The report's task stream holds the last 5,000 runs, or
// 20,000 if any client has called [Admin.StartTaskStream]. The code argument describes
// what was run.
func (a Admin) PerformancePage(ctx context.Context, since time.Time, code string) (string, error) {
	page, err := a.c.client.Call(ctx, "performance_report", "start", float64(since.UnixNano())/1e9,
		"last_count", 0, "code", code)
	return page.Text(), err
}

// maxCodeLines is the maximum number of source lines shown in a report.
const maxCodeLines = 20

// callingCode returns the location of the call that requested a report, followed by the
// source at that location if the file is available.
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

	start := line - 1
	end := min(len(lines), start+maxCodeLines)
	return code + "\n\n" + strings.Join(lines[start:end], "\n")
}

// DumpOptions configures [Admin.DumpClusterState].
type DumpOptions struct {
	// Format is "msgpack", "yaml" or "json". If empty, it is inferred from the file
	// extension and defaults to msgpack.
	Format string

	// Exclude lists the fields to omit. If nil, "run_spec" is omitted.
	Exclude []string

	// OnScheduler makes the scheduler write the file, in the directory given by its
	// dump-directory option.
	OnScheduler bool
}

// DumpClusterState writes the state of the scheduler and all workers to a file that
// Dask's tools can read. It returns the name of the file, which may have an extension
// appended. Passwords and tokens in the workers' configuration are omitted.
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
	if err != nil {
		return "", fmt.Errorf("gdask: dump cluster state: %w", err)
	}

	writeErr := dump.Create(dir, filepath.Base(name), format, state.Raw)
	closeErr := dir.Close()
	if err := errors.Join(writeErr, closeErr); err != nil {
		return "", fmt.Errorf("gdask: dump cluster state: %w", err)
	}

	return name, nil
}
