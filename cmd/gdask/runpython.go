package main

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/gdask/gdask/builtin/graph/python"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/python/interpreter"
)

// runEnv tells the program of `gdask run` where to report its Python, as a JSON [runInvitation].
// The socket is in a private directory that no other client of the cluster is told about. See
// sdk/python/CONTRACT.md.
const runEnv = "GDASK_PYTHON_WORKER_RUN"

// reportTimeout limits the transfer of a report, and of its response.
const reportTimeout = time.Minute

type runInvitation struct {
	Socket  string `json:"socket"`
	Address string `json:"address"` // only clients of this scheduler report
	Send    string `json:"send"`    // if set, the report includes a spec
}

// pythonReport is what the program writes to the socket. The response is an error message, which
// is empty once the workers are ready.
type pythonReport struct {
	interpreter.Program
	Spec json.RawMessage `json:"spec"`
}

// servePython gives the workers the program's Python until finish is called. It returns the
// value of runEnv, or "" if there can be no socket. If the workers fail to start for a program
// that cannot be told, it calls abort, and finish returns the reason.
func (r *programRun) servePython(ctx context.Context, abort func()) (invitation string, finish func() error) {
	if r.cluster == nil {
		return "", func() error { return nil }
	}

	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // signals are meant for the program
	var wg sync.WaitGroup
	var startErr error
	wg.Go(func() {
		startErr = r.cluster.StartForAnyClient(ctx)
		if errors.Is(startErr, context.Canceled) {
			startErr = nil
		}
		if startErr != nil {
			abort()
		}
	})

	finish = func() error {
		cancel()
		wg.Wait()
		return startErr
	}

	dir, err := process.NewRunDir(process.RunDirBases(r.app.getenv("XDG_RUNTIME_DIR"))...)
	if err != nil { // workers in this process run without a writable directory
		return "", finish
	}

	path := filepath.Join(dir.Path(), "program")
	l, err := new(net.ListenConfig).Listen(ctx, "unix", path)
	if err != nil {
		_ = dir.Close()
		return "", finish
	}

	wg.Go(func() {
		defer func() { _ = dir.Close() }() // the next process removes what is left
		context.AfterFunc(ctx, func() { _ = l.Close() })
		for {
			conn, err := l.Accept()
			if err != nil {
				_ = l.Close() // so that no program waits for a response
				return
			}
			wg.Go(func() { r.answerReport(ctx, conn) })
		}
	})

	text, _ := json.Marshal(runInvitation{Socket: path, Address: r.cluster.SchedulerAddress(), Send: r.options.Send}) // cannot fail
	return string(text), finish
}

func (r *programRun) answerReport(ctx context.Context, conn net.Conn) {
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	var report pythonReport
	_ = conn.SetReadDeadline(time.Now().Add(reportTimeout))
	if err := json.NewDecoder(conn).Decode(&report); err != nil || len(report.Command) == 0 {
		return
	}

	ctx, cancel := withStartTimeout(ctx, &r.options, startTimeout)
	defer cancel()

	r.python.Store(&report.Program)
	if err := r.cluster.UsePython(ctx, &report.Program, report.Spec); err != nil {
		_ = conn.SetWriteDeadline(time.Now().Add(reportTimeout))
		_, _ = conn.Write([]byte(r.app.settings.Explain(err).Error())) // the program may have exited
	}
}

// programReader starts the graph reader with the program's Python, as far as it is known by then.
type programReader struct {
	run      *programRun
	selected string // the configured interpreter, or ""
}

func (r programReader) script(ctx context.Context, dir string, env []string) (path string, args []string, err error) {
	env = process.WithOverrides(env, map[string]string{interpreter.PythonEnv: r.selected})
	env = interpreter.WithOverrides(env, interpreter.Changes(env, r.run.python.Load().Variables))
	return python.Program{}.Script(ctx, dir, env)
}

func (r programReader) packageVersions(ctx context.Context, names []string) (map[string]string, error) {
	reader := python.Program{Python: r.selected}
	if program := r.run.python.Load(); program != nil && r.selected == "" {
		reader.Python = program.Command[0]
	}
	return reader.PackageVersions(ctx, names)
}
