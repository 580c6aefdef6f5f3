//go:build unix

package process

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// elfHeader returns the header of a Linux or FreeBSD binary.
func elfHeader(machine uint16, system byte) string {
	h := make([]byte, 64)
	copy(h, "\x7fELF\x02\x01\x01")
	h[7] = system
	binary.LittleEndian.PutUint16(h[18:], machine)
	return string(h)
}

// peHeader returns the header of a Windows binary.
func peHeader(machine uint16) string {
	h := make([]byte, 256)
	copy(h, "MZ")
	h[0x3c] = 0x80
	copy(h[0x80:], "PE\x00\x00")
	binary.LittleEndian.PutUint16(h[0x84:], machine)
	return string(h)
}

func TestExecutableProblem_RootCause(t *testing.T) {
	dir := t.TempDir()
	here := "this machine is " + runtime.GOOS + "/" + runtime.GOARCH
	for name, c := range map[string]struct{ text, want string }{
		"an empty file":               {"", "file is empty"},
		"Windows line ends":           {"#!/bin/sh\r\nexit\r\n", `Windows line endings, so its interpreter is read as "/bin/sh\r"`},
		"no interpreter there":        {"#!/no/such/python -u\n", "interpreter /no/such/python not found"},
		"a directory as interpreter":  {"#!/tmp\n", "interpreter /tmp is not executable"},
		"an empty first line":         {"#!\n", "does not specify an interpreter"},
		"a script without first line": {"import os\n# äöü\n", "script has no #! line; start it with a line such as #!/usr/bin/env python3"},
		"a byte order mark":           {"\ufeff#!/bin/sh\n", "byte order mark"},
		"another processor":           {elfHeader(243, 0) + "rest", "built for linux/riscv64, but " + here},
		"an unknown processor":        {elfHeader(12336, 0), "unknown (machine type 12336), but " + here},
		"Windows":                     {peHeader(0xaa64), "built for windows/arm64, but " + here},
		"neither program nor text":    {"\x00\x01\x02", "not a valid executable for " + runtime.GOOS},
	} {
		path := filepath.Join(dir, strings.ReplaceAll(name, " ", "-"))
		if err := os.WriteFile(path, []byte(c.text), 0o700); err != nil {
			t.Fatal(err)
		}

		p, err := Start(Command{Name: "it", Path: path, Logger: hclog.NewNullLogger()})
		if err == nil {
			p.Kill()
			<-p.Done()
		}
		if err == nil || !strings.Contains(err.Error(), "cannot execute "+path) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", name, err, c.want)
		}
	}
}

func TestExecutableProblem_OtherPlatform(t *testing.T) {
	macho := "\xcf\xfa\xed\xfe\x0c\x00\x00\x01" // 64-bit, arm64
	for head, want := range map[string]string{
		elfHeader(62, 9):                   "freebsd/amd64",
		elfHeader(183, 12):                 "openbsd/arm64",
		elfHeader(21, 9):                   "freebsd/ppc64le",
		peHeader(0x8664):                   "windows/amd64",
		macho:                              "darwin/arm64",
		"\xca\xfe\xba\xbe\x00\x00\x00\x02": "darwin/" + fatMachine(),
	} {
		if system, machine, ok := binaryPlatform([]byte(head)); !ok || system+"/"+machine != want {
			t.Errorf("%q: %s/%s, want %s", head[:8], system, machine, want)
		}
	}

	if _, _, ok := binaryPlatform([]byte("\xca\xfe\xba\xbe\x00\x00\x00\x34")); ok {
		t.Error("a class of Java is taken for a program")
	}
}

func TestExecutableProblem_InterpreterNotOnPath(t *testing.T) {
	dir := t.TempDir()
	script := filepath.Join(dir, "script")
	if err := os.WriteFile(script, []byte("#!/usr/bin/env -S A=1 myinterpreter -u\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	if got := ExecutableProblem(script, []string{"PATH=/bin:" + dir}); !strings.Contains(got, "interpreter myinterpreter not found in PATH") {
		t.Errorf("got %q", got)
	}

	if err := os.WriteFile(filepath.Join(dir, "myinterpreter"), nil, 0o700); err != nil {
		t.Fatal(err)
	}
	if got := ExecutableProblem(script, []string{"PATH=/bin:" + dir}); got != "" {
		t.Errorf("got %q", got)
	}
}

func TestExecutableProblem_IgnoresSystemErrors(t *testing.T) {
	empty := filepath.Join(t.TempDir(), "empty")
	if err := os.WriteFile(empty, nil, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := RefusedError(empty, nil, syscall.EAGAIN); !errors.Is(err, syscall.EAGAIN) ||
		strings.Contains(err.Error(), "empty;") {
		t.Errorf("got %v", err)
	}
	if err := RefusedError(empty, nil, syscall.ENOEXEC); !errors.Is(err, syscall.ENOEXEC) ||
		!strings.Contains(err.Error(), "is empty") {
		t.Errorf("got %v", err)
	}
}
