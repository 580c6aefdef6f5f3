package interpreter

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestClientPython_UnsuitableHost(t *testing.T) {
	other := &clientPython{OS: "plan9", Arch: runtime.GOARCH}
	_, otherOS := other.chooseInterpreter(t.Context(), nil)

	glibc := &clientPython{Version: "3.12", Libc: "glibc", Glibc: "2.28", GlibcFor: "numpy 2.0", Interpreter: &sentInterpreter{Glibc: "2.36"}}
	musl := &clientPython{Libc: "musl"}

	for want, err := range map[string]error{
		"packages are for plan9/":                                    otherOS,
		"numpy 2.0 needs glibc 2.28, but this worker's host has 2.9": glibc.checkLibc("2.9"),
		"need glibc, but this worker's host has another":             glibc.checkLibc(""),
		"need musl": musl.checkLibc("2.36"),
		"Python 3.12, and the client's interpreter needs glibc 2.36":      glibc.checkSentInterpreter("2.31"),
		"the client's interpreter can be sent only from Linux with glibc": musl.checkSentInterpreter(""),
	} {
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), `send="code"`) {
			t.Errorf("got %v, want %q and a hint", err, want)
		}
	}

	for _, err := range []error{glibc.checkLibc("2.28"), glibc.checkSentInterpreter("2.40"), musl.checkLibc("")} {
		if err != nil {
			t.Errorf("rejected a suitable host: %v", err)
		}
	}
}

func TestCondaPrefix_Relocate(t *testing.T) {
	const binary = "\x01/old/a:/old/b\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01/old\x00\x01"

	for prefix, want := range map[string]string{
		"/n":       "\x01/n/a:/n/b\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01/n\x00\x00\x00\x01",
		"/new/dir": "\x01/new/dir/a:/new/dir/b\x00\x01/old\x00\x01", // the second string has no padding
	} {
		dir := t.TempDir()
		os.WriteFile(filepath.Join(dir, "text"), []byte("#!/old/bin/python"), 0o555)
		os.WriteFile(filepath.Join(dir, "shared"), []byte(binary), 0o555)
		os.Link(filepath.Join(dir, "shared"), filepath.Join(dir, "binary"))

		conda := &condaPrefix{Prefix: "/old", Files: []string{"text", "binary"}}
		if err := conda.relocate(dir, prefix); err != nil {
			t.Fatal(err)
		}

		for name, want := range map[string]string{"text": "#!" + prefix + "/bin/python", "binary": want, "shared": binary} {
			if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want {
				t.Errorf("%s: got %q, %v, want %q", name, got, err, want)
			}
		}
	}
}

func TestCondaPrefix_Refused(t *testing.T) {
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "outside"), []byte("/old"), 0o644)
	os.Mkdir(filepath.Join(dir, "packages"), 0o755)

	conda := &condaPrefix{Prefix: "/old", Files: []string{"../outside"}}
	if err := conda.relocate(filepath.Join(dir, "packages"), "/new"); err == nil {
		t.Error("changed a file outside the directory")
	}

	err := conda.relocate(dir, strings.Repeat("/long", 52))
	if err == nil || !strings.Contains(err.Error(), "programs.directory") {
		t.Errorf("got %v for a prefix that is too long", err)
	}
}
