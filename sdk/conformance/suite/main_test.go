//go:build unix

package suite

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// Environment variables that select the mode of helper and programHelper.
const (
	helperEnv        = "SUITE_TEST_HELPER"
	programHelperEnv = "SUITE_TEST_PROGRAM"
)

func TestMain(m *testing.M) {
	if mode := os.Getenv(helperEnv); strings.HasPrefix(mode, "comm") {
		commHelper(mode)
		return
	} else if strings.HasPrefix(mode, "cluster") {
		clusterHelper(mode)
		return
	} else if mode != "" {
		helper(mode)
		return
	}

	if mode := os.Getenv(programHelperEnv); mode != "" {
		programHelper(mode)
		return
	}
	goleak.VerifyTestMain(m)
}

// program returns this test binary as a plugin, under a valid plugin file name.
func program(t *testing.T, mode string) Program {
	t.Helper()

	p := programOfKind(t, pluginhandshake.KindWorker, mode)
	p.TaskProgram = filepath.Join(t.TempDir(), "program")

	script := fmt.Sprintf("#!/bin/sh\n%s= %s=good exec '%s'\n", helperEnv, programHelperEnv, p.Path)
	if err := os.WriteFile(p.TaskProgram, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}

	p.Env = append(p.Env, "GDASK_PYTHON="+filepath.Join(t.TempDir(), "no-python"))
	return p
}

func programOfKind(t *testing.T, kind, mode string) Program {
	t.Helper()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(t.TempDir(), pluginhandshake.BinaryName(kind, "helper"))
	if err := os.Symlink(self, path); err != nil {
		t.Fatal(err)
	}
	return Program{Path: path, Env: []string{helperEnv + "=" + mode, "GORACE=atexit_sleep_ms=0"}}
}
