package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

// labelEnv makes the test binary serve a plugin named label. Its value has the kind, the version and a directory,
// in which each process that is put to use leaves a file named after its PID.
const labelEnv = "CMD_TEST_LABEL"

// brokenVersion passes validation, but does not work.
const brokenVersion = "6.6.6"

// These start, but fail, crash or hang in every task. The first may have a suffix.
const (
	failingVersion  = "6.6.7"
	crashingVersion = "6.6.8"
	hangingVersion  = "6.6.9"
)

type label struct {
	Text string `json:"text"`

	kind, version, directory string
}

func serveLabel() {
	parts := strings.SplitN(os.Getenv(labelEnv), " ", 3)
	build := func(l *label) (*label, error) {
		l.kind, l.version, l.directory = parts[0], parts[1], parts[2]
		return l, nil
	}

	switch parts[0] {
	case "worker":
		options := []worker.ClassOption{worker.Version(parts[1])}
		if !strings.HasSuffix(parts[1], "-layer") { // functions need the plugin's own engine
			options = append(options, worker.Functions(gdask.Functions()))
		}
		sdk.Serve(worker.New("label", func(l *label) (worker.Executor, error) { return build(l) }, options...))
	case "comm":
		sdk.Serve(comm.New("label", func(l *label) (comm.Protocol, error) { return build(l) }, comm.Version(parts[1])))
	default:
		sdk.Serve(admission.New("label", build, admission.Version(parts[1])))
	}
}

func (l *label) Setup(context.Context) error {
	if l.version == brokenVersion {
		return errors.New("no license for " + l.Text)
	}

	path := filepath.Join(l.directory, strconv.Itoa(os.Getpid()))
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	return os.WriteFile(path, fmt.Appendf(nil, "%s %s %s", l.kind, l.version, l.Text), 0o600)
}

func (l *label) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	switch version, _, _ := strings.Cut(l.version, "-"); version {
	case failingVersion:
		return worker.Result{}, errors.New("no device for " + l.Text)
	case crashingVersion:
		os.Exit(3)
	case hangingVersion:
		select {}
	}
	return t.Run(ctx)
}

func (l *label) Admit(ctx context.Context, r *admission.Request) error {
	if r.Kind == admission.Batch && r.Command[0] == l.Text {
		return admission.Reject("%s is forbidden", l.Text)
	}
	return l.Setup(ctx)
}

func (l *label) Listen(ctx context.Context, address string) (net.Listener, error) {
	if err := l.Setup(ctx); err != nil {
		return nil, err
	}
	return comm.TCP().Listen(ctx, address)
}

// Dial wraps the connection, so that it ends with this process.
func (l *label) Dial(ctx context.Context, address string) (net.Conn, error) {
	if l.Text == "closed" {
		return nil, errors.New("the label says closed")
	}

	c, err := comm.TCP().Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return struct{ net.Conn }{c}, nil
}
