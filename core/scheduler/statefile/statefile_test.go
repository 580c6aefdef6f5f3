package statefile

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

const address = "tcp://127.0.0.1:8786"

var now = time.Unix(1e9, 0)

func example() *State {
	task := state.SavedTask{
		Definition: wire.TaskDef{Key: wire.StrKey("x"), RunSpec: wire.Opaque{Raw: []byte{1}, Frames: [][]byte{{2, 3}, nil, {4}}}},
		Clients:    []string{"c"},
	}
	return &State{Address: address, Saved: now, Until: now.Add(time.Minute), Loop: loop.Saved{Tasks: state.Saved{Tasks: []state.SavedTask{task, task}}}}
}

func TestAStateIsReadOnce(t *testing.T) {
	directory, err := Directory(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second write replaces the first
		if err := Write(directory, example()); err != nil {
			t.Fatal(err)
		}
	}
	if s, err := Take(directory, "tcp://127.0.0.1:1", now); s != nil || err != nil {
		t.Errorf("another address: %v, %v", s, err)
	}
	s, err := Take(directory, address, now)
	if err != nil || s == nil || len(s.Loop.Tasks.Tasks) != 2 {
		t.Fatalf("%+v, %v", s, err)
	}
	for _, task := range s.Loop.Tasks.Tasks {
		spec := task.Definition.RunSpec
		if task.Definition.Key != wire.StrKey("x") || !bytes.Equal(spec.Raw, []byte{1}) || len(spec.Frames) != 3 || !bytes.Equal(spec.Frames[0], []byte{2, 3}) {
			t.Errorf("got %+v", task)
		}
	}
	if s, err := Take(directory, address, now); s != nil || err != nil {
		t.Errorf("a second time: %v, %v", s, err)
	}
	if err := Write(directory, example()); err != nil {
		t.Fatal(err)
	}
	if s, err := Take(directory, address, now.Add(time.Hour)); s != nil || err != nil {
		t.Errorf("when nobody waits any more: %v, %v", s, err)
	}
}

func TestStatesThatCannotBeTrustedAreNotUsed(t *testing.T) {
	directory, err := Directory(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	path := pathOf(directory, address)
	change := func(f func(b []byte) []byte) func() error {
		return func() error {
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			return os.WriteFile(path, f(b), 0o600)
		}
	}
	for _, tt := range []struct {
		want  string
		spoil func() error
	}{
		{"accessible by other users", func() error { return os.Chmod(path, 0o640) }},
		{"corrupt or truncated", change(func(b []byte) []byte { return b[:len(b)-3] })},
		{"corrupt or truncated", change(func(b []byte) []byte { b[len(b)/2]++; return b })},
		{"corrupt or truncated", change(func([]byte) []byte { return nil })},
		{"written by a newer release of gdask", change(func(b []byte) []byte { return bytes.Replace(b, []byte("state 1\n"), []byte("state 2\n"), 1) })},
	} {
		if err := Write(directory, example()); err != nil {
			t.Fatal(err)
		}
		if err := tt.spoil(); err != nil {
			t.Fatal(err)
		}
		if s, err := Take(directory, address, now); s != nil || err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), path) {
			t.Errorf("want %q, got %v, %v", tt.want, s, err)
		}
		if _, err := os.Stat(path); !os.IsNotExist(err) {
			t.Errorf("%s: the file is still there: %v", tt.want, err)
		}
	}
}
