// Package fakeclass provides a worker class for tests. A test binary whose TestMain calls
// Serve first acts as a plugin when re-executed. The workers do not join a scheduler, and
// each worker's name selects its behavior.
package fakeclass

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/worker"
)

// Worker names, each of which selects a behavior.
const (
	Plain        = "plain"  // runs until stopped
	Refuse       = "refuse" // fails to start
	Exit         = "exit"   // exits with code 7 during startup
	Hang         = "hang"   // never finishes starting
	ExitsCleanly = "ends"   // exits immediately without an error
	Fails        = "fails"  // exits immediately with an error
	IgnoresStop  = "deaf"   // ignores Stop and SIGTERM
	ReportsStart = "tells"  // writes a Start to a file in its local directory, named after its PID
)

// Start describes how a worker was started. It is encoded with gob.
type Start struct {
	Index    int
	Own      []string          // the process's environment
	ForTasks map[string]string // StartOptions.Environment
}

// Errors returned by the workers.
var (
	ErrRefused = errors.New("no such model") // returned by Refuse
	ErrFailed  = errors.New("model is gone") // returned by Fails
)

// Serve is the plugin's entry point. If the process was not started as a plugin, it does
// nothing and returns false.
func Serve() bool {
	if os.Getenv(pluginhandshake.CookieEnv) != pluginhandshake.KindWorker {
		return false
	}

	name := "mycustom"
	if _, builtin, ok := sdk.ChildRequested(); ok {
		name = builtin
	}

	sdk.Serve(&class{name: name})
	return true
}

type class struct {
	name string
	log  hclog.Logger
}

// Config is the class's configuration.
type Config struct {
	Model string `json:"model"`
	Size  int    `json:"size"`
}

var _ sdk.WorkerClass = (*class)(nil)

func (c *class) Kind() string                    { return pluginhandshake.KindWorker }
func (c *class) Name() string                    { return c.name }
func (c *class) Describe() sdk.Description       { return sdk.Description{Version: "1.2.3"} }
func (c *class) Configure(b []byte) error        { return c.Validate(b) }
func (c *class) SetDefaultLogger(l hclog.Logger) { c.log = l }
func (c *class) Validate(b []byte) error         { return sdk.DecodeConfig(b, new(Config)) }

// StartWorker starts a worker with the behavior that its name selects.
func (c *class) StartWorker(ctx context.Context, o worker.StartOptions) (sdk.RunningWorker, error) {
	_, _ = fmt.Fprintf(os.Stderr, "worker %s of %s starts\n", o.Name, c.name)
	c.log.Debug("worker starts in detail", "name", o.Name)
	c.log.Warn("worker starts with a warning", "name", o.Name, "program", o.Program)

	w := &fakeWorker{name: o.Name, done: make(chan struct{})}
	switch o.Name {
	case Refuse:
		return nil, ErrRefused
	case Exit:
		os.Exit(7) //nolint:forbidigo // simulate a crash
	case Hang:
		<-ctx.Done()
		return nil, ctx.Err()
	case ExitsCleanly:
		close(w.done)
	case Fails:
		w.err = ErrFailed
		close(w.done)
	case ReportsStart:
		var buf bytes.Buffer
		encodeErr := gob.NewEncoder(&buf).Encode(Start{Index: o.Index, Own: os.Environ(), ForTasks: o.Environment})
		path := filepath.Join(o.LocalDirectory, strconv.Itoa(os.Getpid()))
		writeErr := os.WriteFile(path, buf.Bytes(), 0o600)
		return w, errors.Join(encodeErr, writeErr)
	case IgnoresStop:
		signal.Ignore(syscall.SIGTERM)
	}

	return w, nil
}

// fakeWorker runs until it is stopped.
type fakeWorker struct {
	name string
	err  error
	done chan struct{}
}

func (w *fakeWorker) Name() string                { return w.name }
func (w *fakeWorker) Address() string             { return fmt.Sprintf("tcp://127.0.0.1:%d", os.Getpid()) }
func (w *fakeWorker) Pid() int                    { return os.Getpid() }
func (w *fakeWorker) Done() <-chan struct{}       { return w.done }
func (w *fakeWorker) Err() error                  { return w.err }
func (w *fakeWorker) Drain(context.Context) error { return nil }

// Stop is called at most once, since the SDK does not stop workers that have already exited.
func (w *fakeWorker) Stop(ctx context.Context, _ string) error {
	_, _ = fmt.Fprintln(os.Stdout, "worker stops")
	if w.name == IgnoresStop {
		<-ctx.Done()
		return ctx.Err()
	}
	close(w.done)
	return nil
}
