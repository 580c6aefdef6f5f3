package conformance

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/conformance/suite"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// Program specifies the executable to test and how to start it.
type Program = suite.Program

// Worker tests a worker plugin executable written in any language. It covers the file,
// the handshake, configuration, startup and shutdown, and the plugin's workers. `gdask
// plugin test` runs the same cases.
//
// The workers run real tasks. For Go tasks, Worker builds a small program with the go
// command. Python tasks need an interpreter with Dask, which GDASK_PYTHON can name. A
// case that lacks its tasks passes, and logs a line that starts with "not checked".
func Worker(t *testing.T, p Program) {
	t.Helper()

	if p.TaskProgram == "" && p.Specs == nil {
		path := filepath.Join(t.TempDir(), "program.exe")
		if err := goBuild(t.Context(), "", taskProgram, path); err != nil { // for example, dependencies are vendored
			t.Logf("%s: the suite cannot run Go tasks without its program: %v", suite.NotChecked, err)
		} else {
			p.TaskProgram = path
		}
	}
	suite.Worker(t, p)
}

// Comm tests a comm plugin executable written in any language. It covers the file, the
// handshake, configuration, startup and shutdown, and the plugin's connections. `gdask
// plugin test` runs the same cases.
func Comm(t *testing.T, p Program) {
	t.Helper()
	suite.Comm(t, p)
}

// Cluster tests a cluster manager executable written in any language. It covers the file,
// the handshake, configuration, startup and shutdown, and the manager's jobs. The jobs
// run a test script with /bin/sh and must run on the local machine. `gdask plugin test`
// runs the same cases.
func Cluster(t *testing.T, p Program) {
	t.Helper()
	suite.Cluster(t, p)
}

// Admission tests an admission plugin executable written in any language. It covers the file, the handshake,
// configuration, startup and shutdown, and the form of its decisions. `gdask plugin test` runs the same cases.
func Admission(t *testing.T, p Program) {
	t.Helper()
	suite.Admission(t, p)
}

// ProgramHost tests an executable written in any language as a program host, the role in
// which a worker starts it to run its functions. It covers connections, runs, values and
// shutdown. See package programhost for the contract. `gdask programs test` runs the same
// cases.
//
// Most cases call functions in the program. In Go, register the ones returned by
// [ProgramFunctions]. In other languages, define the following, each with the prefix
// "gdask.conformance.":
//
//   - echo returns its numeric argument
//   - fail fails with the given message
//   - panic fails with the given message in the most severe way the language offers
//   - wait returns when it is cancelled
//   - large returns the given number of bytes, consisting of "gdask" repeated
//   - env returns the value of an environment variable
//   - copy returns the bytes that it is given
func ProgramHost(t *testing.T, p Program) {
	t.Helper()
	suite.ProgramHost(t, p)
}

// ProgramFunctions returns the functions, by name, that a Go program must register for
// [ProgramHost].
func ProgramFunctions() map[string]any { return suite.Functions() }

// Build builds the Go package in dir as a worker plugin with the given name, and returns
// the path of the executable. The executable is removed when the test finishes.
func Build(t *testing.T, dir, name string) string {
	t.Helper()
	return build(t, dir, pluginhandshake.KindWorker, name)
}

// BuildComm is like Build, for a comm plugin.
func BuildComm(t *testing.T, dir, name string) string {
	t.Helper()
	return build(t, dir, pluginhandshake.KindComm, name)
}

// BuildCluster is like Build, for a cluster manager.
func BuildCluster(t *testing.T, dir, name string) string {
	t.Helper()
	return build(t, dir, pluginhandshake.KindCluster, name)
}

// BuildAdmission is like Build, for an admission plugin.
func BuildAdmission(t *testing.T, dir, name string) string {
	t.Helper()
	return build(t, dir, pluginhandshake.KindAdmission, name)
}

// taskProgram is the package of the program whose functions workers run.
const taskProgram = "github.com/gdask/gdask/sdk/conformance/internal/program"

// buildTimeout allows for a busy machine with a cold build cache.
const buildTimeout = 5 * time.Minute

func build(t *testing.T, dir, kind, name string) string {
	t.Helper()
	out := filepath.Join(t.TempDir(), pluginhandshake.BinaryName(kind, name))
	if err := goBuild(t.Context(), dir, ".", out); err != nil {
		t.Fatalf("in %s: %v", dir, err)
	}
	return out
}

// goBuild builds a package in dir and writes the executable to out.
func goBuild(ctx context.Context, dir, pkg, out string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, buildTimeout, fmt.Errorf("timed out after %v", buildTimeout))
	defer cancel()

	cmd := exec.CommandContext(ctx, "go", "build", "-o", out, pkg)
	cmd.Dir = dir
	cmd.WaitDelay = time.Second

	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build %s: %w\n%s", pkg, errors.Join(err, context.Cause(ctx)), text)
	}
	return nil
}
