//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/otherbuild"
	"github.com/gdask/gdask/sdk/program"
)

// whichProgram returns the ID of the program that runs it.
var whichProgram = gdask.Func[string]("which-program", program.Self)

func printProgram(ctx context.Context, address string) error {
	c, err := gdask.NewClient(ctx, address)
	if err != nil {
		return err
	}

	id, err := whichProgram.With(gdask.Options{Impure: true}).Submit(c).Result(ctx)
	if err == nil {
		fmt.Println("the function ran in", id)
	}
	return errors.Join(err, c.Close())
}

// anotherBuild returns the path and ID of a different build of the test binary.
func anotherBuild(t *testing.T, change string) (path, id string) {
	t.Helper()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	path = filepath.Join(t.TempDir(), "users-program")
	if err := otherbuild.Copy(self, path, change); err != nil {
		t.Fatal(err)
	}

	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()

	if id, err = program.Hash(f); err != nil {
		t.Fatal(err)
	}
	return path, id
}

func TestPrograms_RunOnCluster(t *testing.T) {
	dir := t.TempDir()
	env := environ(t, program.DirectoryEnv+"="+filepath.Join(dir, "programs"))
	s := begin(t, env, "scheduler", "--port=0", "--dashboard-address=none")
	address := s.waitForOutput(t, "Scheduler at:")
	w := begin(t, env, "worker", address, "--nthreads=1")
	w.waitForOutput(t, "Worker at:")
	command(t, env, "programs", address).want(t, exitOK, "no programs")

	runProgram := func(path string) (string, error) {
		cmd := programWithin(t, testTimeout, path)
		cmd.Env = append(slices.Clip(env), clientEnv+"="+address)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}

	path, id := anotherBuild(t, "accepted")
	if out, err := runProgram(path); err != nil || !strings.Contains(out, "the function ran in "+id) {
		t.Errorf("%v\n%s", err, out)
	}
	command(t, env, "programs", address).want(t, exitOK, "users-program", id[:12], " 0        1\n")

	r := command(t, env, "programs", "--json", address)
	var list []gdask.ProgramInfo
	if err := json.Unmarshal([]byte(r.out), &list); err != nil || len(list) != 1 || list[0].ID != id ||
		!list[0].Stored || len(list[0].Workers) != 1 {
		t.Errorf("%v in\n%s%s", err, r.out, r.err)
	}
	command(t, env, "programs", "remove", address, "other").want(t, exitFailed, `program "other" not found`)
	command(t, env, "programs", "remove", address, id[:8]).want(t, exitOK, "removed users-program")
	command(t, env, "programs", address).want(t, exitOK, "no programs")

	w.close(t)
	s.close(t)
}

func TestPrograms_UsageErrors(t *testing.T) {
	command(t, environ(t), "programs", "lst").want(t, exitUsage, `unknown command "lst"`)
	command(t, environ(t), "programs", "remove", "tcp://127.0.0.1:1").want(t, exitUsage, "names or IDs")
}

// The test binary itself registers the suite's functions.
func TestPrograms_TestCommand(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	env := environ(t)
	command(t, env, "programs", "test", "--run", "host/(hello|cancel|large)", self).want(t, exitOK, "ok    host/hello",
		"ok    host/cancel", "all 3 cases passed")
	command(t, env, "programs", "test", "--run", "host/hello", "true", "--run", "x").want(t, exitFailed,
		"FAIL  host/hello", "the process exited (exit status 0)", "gdask.Main", "skipped most cases")
	command(t, env, "programs", "test", "--run", "zebra", self).want(t, exitUsage, "host/hello")
	command(t, env, "programs", "test", "./no-such-file").want(t, exitFailed, "no-such-file")
}
