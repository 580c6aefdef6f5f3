package settings

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestLogFile_Rotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "gdask.log")
	var other bytes.Buffer
	l := &LogFile{Path: path, Other: &other}
	write := func(text string) {
		t.Helper()
		if _, err := l.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
	}

	has := func(path, want string) {
		t.Helper()
		if b, err := os.ReadFile(path); err != nil || string(b) != want {
			t.Errorf("%s has %q, %v; want %q", path, b, err, want)
		}
	}

	write("a")
	write("b")
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}

	write("c")
	has(path+".1", "ab")
	has(path, "c")

	if err := os.Truncate(path, 0); err != nil {
		t.Fatal(err)
	}

	write("d")
	has(path, "d")
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if other.Len() > 0 {
		t.Errorf("standard error has %q", &other)
	}
}

func TestLogFile_Fallback(t *testing.T) {
	var other bytes.Buffer
	l := &LogFile{Path: filepath.Join(t.TempDir(), "none", "gdask.log"), Other: &other}
	for _, text := range []string{"a\n", "b\n"} {
		if _, err := l.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
	}

	got := other.String()
	if !bytes.HasSuffix(other.Bytes(), []byte("\na\nb\n")) {
		t.Errorf("standard error has %q", got)
	}
}
