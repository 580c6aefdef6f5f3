package program

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestProvide_Programs(t *testing.T) {
	content, id := script(t, 1)
	path := filepath.Join(t.TempDir(), "task.sh")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := ProvideFile(path); err != nil || got != id {
		t.Errorf("the ID is %s, %v, want %s", got, err, id)
	}
	if got, err := Provide("again", []byte(content)); err != nil || got != id {
		t.Errorf("the ID is %s, %v, want %s", got, err, id)
	}

	sources, err := Sources(id)
	if err != nil || len(sources) != 1 || sources[0].Name != "task.sh" || sources[0].OS != "" || sources[0].Size != 100 {
		t.Fatalf("sources %+v, %v", sources, err)
	}

	f, err := sources[0].Open()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	if b, err := io.ReadAll(f); err != nil || string(b) != content {
		t.Errorf("content %q, %v", b, err)
	}
	if _, err := Provide("text", []byte("hello")); err == nil ||
		!strings.Contains(err.Error(), "program text: not an executable") {
		t.Errorf("the error is %v", err)
	}
	if _, err := ProvideFile(filepath.Join(t.TempDir(), "none")); err == nil {
		t.Error("a missing file is accepted")
	}
	if none, err := Sources(strings.Repeat("0", 64)); err != nil || len(none) != 0 {
		t.Errorf("sources of an unknown program: %v, %v", none, err)
	}
}

func TestProvide_OtherPlatforms(t *testing.T) {
	id, err := Self()
	if err != nil {
		t.Fatal(err)
	}

	content, other := script(t, 3)
	path := filepath.Join(t.TempDir(), "for-others")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}

	before := len(provided.byProgram[id])
	if err := ProvideOtherBuild(path); err != nil {
		t.Fatal(err)
	}
	defer func() { provided.byProgram[id] = provided.byProgram[id][:before] }()

	sources, err := Sources(id)
	if err != nil || len(sources) != 2 || sources[0].ID != id || sources[1].ID != other {
		t.Errorf("sources %+v, %v", sources, err)
	}
}
