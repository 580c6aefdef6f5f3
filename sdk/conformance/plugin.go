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
func Worker(t *testing.T, p Program) {
	t.Helper()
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

// buildTimeout allows for a busy machine with a cold build cache.
const buildTimeout = 5 * time.Minute

func build(t *testing.T, dir, kind, name string) string {
	t.Helper()
	out := filepath.Join(t.TempDir(), pluginhandshake.BinaryName(kind, name))
	ctx, cancel := context.WithTimeoutCause(t.Context(), buildTimeout, fmt.Errorf("timed out after %v", buildTimeout))
	defer cancel()
	cmd := exec.CommandContext(ctx, "go", "build", "-o", out, ".")
	cmd.Dir, cmd.WaitDelay = dir, time.Second
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build in %s: %v\n%s", dir, errors.Join(err, context.Cause(ctx)), text)
	}
	return out
}
