package program

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestSelf_HashesExecutable(t *testing.T) {
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	sum := sha256.Sum256(content)
	PrepareSelf()

	id, err := Self()
	if err != nil || id != hex.EncodeToString(sum[:]) || !ValidID(id) {
		t.Errorf("got %q, %v, want %x", id, err, sum)
	}

	SetSelf(strings.Repeat("0", 64))
	sources, err := Sources(id)
	if err != nil || len(sources) != 1 {
		t.Fatalf("got %d sources, %v", len(sources), err)
	}
	if s := sources[0]; s.ID != id || s.OS != runtime.GOOS || s.Arch != runtime.GOARCH || s.Size != int64(len(content)) {
		t.Errorf("got %+v", s)
	}
}

// printSelfEnv makes the test binary print its ID after its file has been removed.
const printSelfEnv = "GDASK_TEST_PRINT_SELF"

func TestMain(m *testing.M) {
	switch os.Getenv(printSelfEnv) {
	case "removed":
		path, err := os.Executable()
		if err == nil {
			err = os.Remove(path)
		}
		if err != nil {
			panic(err)
		}
	case "set":
		SetSelf("no ID")
		SetSelf(strings.Repeat("ab", 32))
	default:
		os.Exit(m.Run())
	}

	id, err := Self()
	if err != nil {
		panic(err)
	}
	_, _ = os.Stdout.WriteString(id)
}

func TestSelf_OtherProcesses(t *testing.T) {
	id, err := Self()
	if err != nil {
		t.Fatal(err)
	}

	if runtime.GOOS != "linux" {
		return // only Linux can read a removed executable
	}

	content, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(t.TempDir(), "copy")
	if err := os.WriteFile(path, content, 0o700); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct{ mode, want string }{{"set", strings.Repeat("ab", 32)}, {"removed", id}} {
		cmd := exec.CommandContext(t.Context(), path)
		cmd.Env = append(os.Environ(), printSelfEnv+"="+c.mode)
		out, err := cmd.Output()
		if err != nil || string(out) != c.want {
			t.Errorf("%s: got %q, %v, want %q", c.mode, out, err, c.want)
		}
	}
}

func TestPlatform(t *testing.T) {
	for _, c := range []struct{ content, system, problem string }{
		{"#!/usr/bin/env python3\n", "", ""},
		{"hello", "", "not an executable"},
		{"", "", "not an executable"},
		{"\x7fELF", "", "EOF"},
		{"MZ", "", "EOF"},
	} {
		system, arch, err := Platform(strings.NewReader(c.content))
		if system != c.system || arch != "" || (err == nil) != (c.problem == "") ||
			(err != nil && !strings.Contains(err.Error(), c.problem)) {
			t.Errorf("%q: %q %q %v", c.content, system, arch, err)
		}
	}
}
