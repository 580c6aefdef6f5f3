package gdask

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"
)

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
