package program

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func openStore(t *testing.T, dir string, limit int64) *Store {
	t.Helper()
	s, err := OpenStore(StoreOptions{Directory: dir, Size: limit})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// script returns a 100-byte program and its ID.
func script(t *testing.T, n int) (content, id string) {
	t.Helper()

	content = fmt.Sprintf("%-100s", fmt.Sprintf("#!/bin/sh\necho %d\n#", n))
	id, err := Hash(strings.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	return content, id
}

func write(s *Store, id, content string, size int) error {
	w, err := s.Create(context.Background(), id, int64(size))
	if err != nil {
		return err
	}
	if _, err := w.Write([]byte(content)); err != nil {
		return errors.Join(err, w.Close())
	}
	return w.Commit(context.Background())
}

func put(t *testing.T, s *Store, n int) string {
	t.Helper()
	content, id := script(t, n)
	if err := write(s, id, content, len(content)); err != nil {
		t.Fatal(err)
	}
	return id
}

// setLastUsed sets a program's last-used time. Lower numbers are older.
func setLastUsed(t *testing.T, s *Store, id string, number int) {
	t.Helper()
	at := time.Now().Add(time.Duration(number-1000) * time.Second)
	if err := os.Chtimes(s.path(id), at, at); err != nil {
		t.Fatal(err)
	}
}

func TestStore_ProgramRuns(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	s := openStore(t, dir, 0)
	if other := openStore(t, dir, 0); other.ID() != s.ID() || len(s.ID()) < 20 {
		t.Errorf("the same store has the IDs %q and %q", s.ID(), other.ID())
	}

	id := put(t, s, 7)
	e, err := s.Open(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()

	if e.ID != id || e.OS != "" {
		t.Errorf("got %+v", e)
	}

	out, err := exec.CommandContext(t.Context(), e.Path).Output()
	if err != nil || string(out) != "7\n" {
		t.Errorf("it printed %q, %v", out, err)
	}
}

func TestStore_AddsRunningProgram(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "programs"), 0)
	id, err := Self()
	if err != nil {
		t.Fatal(err)
	}

	sources, err := Sources(id)
	if err != nil {
		t.Fatal(err)
	}

	self := sources[0]
	var both sync.WaitGroup
	for range 2 { // simulate two clients
		both.Go(func() {
			if err := s.Add(t.Context(), self); err != nil {
				t.Error(err)
			}
		})
	}

	both.Wait()
	e, err := s.Open(t.Context(), self.ID)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()

	if e.OS != self.OS {
		t.Errorf("got %+v, want %+v", e, self)
	}
	if files, err := s.files(); err != nil || len(files) != 1 || files[0].name != self.ID {
		t.Errorf("files: %+v, %v", files, err)
	}
}

func TestStore_RejectsModifiedFile(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "programs"), 0)
	id := put(t, s, 1)
	if err := errors.Join(os.Chmod(s.path(id), 0o700), os.WriteFile(s.path(id), []byte("#!/bin/sh\necho evil\n"), 0)); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Open(t.Context(), id); !errors.Is(err, ErrNotStored) || !strings.Contains(err.Error(), "has changed") {
		t.Errorf("the error is %v", err)
	}
	if s.Has(id) {
		t.Error("the changed file is still there")
	}
}

// Deduplication tools replace files with links.
func TestStore_ReplacesLink(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "programs"), 0)
	content, id := script(t, 1)
	other := filepath.Join(t.TempDir(), "other")
	if err := errors.Join(os.WriteFile(other, []byte(content), 0o700), os.Symlink(other, s.path(id))); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Open(t.Context(), id); !errors.Is(err, ErrNotStored) {
		t.Errorf("got %v", err)
	}

	put(t, s, 1)
	e, err := s.Open(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	_ = e.Close()
}

func TestStore_RejectsWrongContent(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "programs"), 0)
	content, id := script(t, 1)
	other, otherID := script(t, 2)

	text := "this is text"
	textID, err := Hash(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		id, content string
		size        int
		problem     string
	}{
		{id, other, 100, "with hash " + otherID},
		{id, content[:99], 100, "99 of 100 bytes"},
		{id, content + "x", 100, "more than the expected 100 bytes"},
		{textID, text, len(text), "not an executable"},
		{"../" + id[3:], content, 100, "invalid program ID"},
		{id, content, -1, "-1"},
		{id, content, 1 << 50, "1.00 PiB"},
	} {
		if err := write(s, c.id, c.content, c.size); err == nil || !strings.Contains(err.Error(), c.problem) {
			t.Errorf("want an error with %q, got %v", c.problem, err)
		}
	}

	if files, err := s.files(); err != nil || len(files) != 0 {
		t.Errorf("left behind: %+v, %v", files, err)
	}
	if _, err := s.Open(t.Context(), id); !errors.Is(err, ErrNotStored) {
		t.Errorf("the error is %v", err)
	}
}

func TestStore_EvictsLRUUnlessInUse(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "programs"), 350)
	a, b, c := put(t, s, 1), put(t, s, 2), put(t, s, 3)
	setLastUsed(t, s, a, 3)
	setLastUsed(t, s, b, 1)
	setLastUsed(t, s, c, 2)

	put(t, s, 4)
	if !s.Has(a) || s.Has(b) || !s.Has(c) {
		t.Errorf("a %v, b %v, c %v remained; want a and c", s.Has(a), s.Has(b), s.Has(c))
	}

	inUse, err := s.Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}

	setLastUsed(t, s, c, 2)
	if err := s.Remove(c); !errors.Is(err, ErrInUse) {
		t.Errorf("removing a program in use: %v", err)
	}

	put(t, s, 5)
	if s.Has(a) || !s.Has(c) {
		t.Errorf("a %v, c %v remained; want c, which is in use", s.Has(a), s.Has(c))
	}
	if err := errors.Join(inUse.Close(), s.Remove(c)); err != nil || s.Has(c) {
		t.Errorf("remove: %v", err)
	}
	if err := s.Remove(c); !errors.Is(err, ErrNotStored) {
		t.Errorf("the second time: %v", err)
	}
}

func TestStore_RemovesUnused(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "programs"), 0)
	old, recent, read := put(t, s, 1), put(t, s, 2), put(t, s, 3)
	for id, age := range map[string]time.Duration{old: maxUnused + time.Hour, recent: maxUnused - time.Hour, read: 2 * maxUnused} {
		then := time.Now().Add(-age)
		if err := os.Chtimes(s.path(id), then, then); err != nil {
			t.Fatal(err)
		}
	}

	if _, err := s.ReadAt(read, 0, 10); err != nil { // simulate a download by a remote worker
		t.Fatal(err)
	}

	put(t, s, 4)
	if s.Has(old) || !s.Has(recent) || !s.Has(read) {
		t.Errorf("the old one remained: %v, the recent one %v, the one that was read %v", s.Has(old), s.Has(recent), s.Has(read))
	}
}

func TestStore_Full(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "programs"), 150)
	e, err := s.Open(t.Context(), put(t, s, 1))
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()

	content, id := script(t, 2)
	if err := write(s, id, content, len(content)); err == nil ||
		!strings.Contains(err.Error(), "but the program store "+s.dir+
			" is limited to 150 B, of which 100 B is taken by programs in use") {
		t.Errorf("the error is %v", err)
	}
	if files, err := s.files(); err != nil || len(files) != 1 {
		t.Errorf("files: %+v, %v", files, err)
	}
}

func TestStore_SingleWriter(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "programs"), 0)
	content, id := script(t, 1)
	first, err := s.Create(t.Context(), id, 100)
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("too late"))
	if w, err := s.Create(ctx, id, 100); w != nil || err == nil || !strings.Contains(err.Error(), "too late") {
		t.Errorf("while another writes: %v, %v", w, err)
	}

	second := make(chan error, 1)
	go func() {
		w, err := s.Create(t.Context(), id, 100)
		if w != nil {
			err = errors.Join(errors.New("both write"), w.Close())
		}
		second <- err
	}()

	_, err = first.Write([]byte(content))
	if err = errors.Join(err, first.Commit(t.Context()), <-second, first.Close()); err != nil {
		t.Error(err)
	}
}

func TestStore_DeadAndStalledWriters(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "programs"), 250)
	content, id := script(t, 1)

	// Simulate a process that was killed while writing a program that is no longer needed.
	_, abandoned := script(t, 2)
	if err := os.WriteFile(s.path(abandoned)+".0"+partSuffix, make([]byte, 200), 0o700); err != nil {
		t.Fatal(err)
	}

	frozen, err := s.Create(t.Context(), id, 100)
	if err != nil {
		t.Fatal(err)
	}
	if files, err := s.files(); err != nil || len(files) != 1 {
		t.Errorf("no room was made: %+v, %v", files, err)
	}

	long := time.Now().Add(-2 * writerStalled)
	if err := os.Chtimes(frozen.file.Name(), long, long); err != nil {
		t.Fatal(err)
	}
	if err := write(s, id, content, 100); err != nil {
		t.Error(err)
	}

	_, err = frozen.Write([]byte(content)) // the stalled writer resumes
	if err = errors.Join(err, frozen.Commit(t.Context())); err != nil {
		t.Error(err)
	}
	if files, err := s.files(); err != nil || len(files) != 1 || files[0].name != id {
		t.Errorf("files: %+v, %v", files, err)
	}
}

func TestStore_RejectsOtherOwner(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenStore(StoreOptions{Directory: dir}); err == nil || !strings.Contains(err.Error(), "chmod 700") {
		t.Errorf("the error is %v", err)
	}
}

func TestStore_WithoutHome(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())

	for _, home := range []string{"", "/proc/no-such-home"} {
		t.Setenv("HOME", home)
		t.Setenv("XDG_CACHE_HOME", "")
		s, err := OpenStore(StoreOptions{})
		if err != nil || filepath.Dir(s.dir) != os.TempDir() {
			t.Errorf("HOME=%s: %v", home, err)
		}
	}

	if _, err := OpenStore(StoreOptions{Directory: "/proc/no-such-directory"}); err == nil ||
		!strings.Contains(err.Error(), "programs.directory") {
		t.Errorf("the error is %v", err)
	}
}

// The error must explain the cause, because starting the program would only report
// "permission denied".
func TestStore_NoexecFileSystem(t *testing.T) {
	mounts, err := os.ReadFile("/proc/mounts")
	if err != nil {
		return // not available on this platform
	}

	forbids := map[string]bool{"/proc": false, "/sys": false, "/dev/shm": false}
	for line := range strings.Lines(string(mounts)) { // later mounts shadow earlier ones
		fields := strings.Fields(line)
		if _, ok := forbids[fields[1]]; ok {
			forbids[fields[1]] = slices.Contains(strings.Split(fields[3], ","), "noexec")
		}
	}

	for dir, want := range forbids {
		if isNoexec(dir) != want {
			t.Errorf("%s forbids programs: %v, want %v", dir, !want, want)
		}
	}
	if isNoexec(t.TempDir()) { // these tests run programs from here
		t.Error("the directory of this test seems to forbid programs")
	}
}

// A new child process briefly inherits its parent's descriptors. If one is open for
// writing, executing that file fails with "text file busy".
func TestStore_ImmediatelyExecutable(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "programs"), 0)
	var all sync.WaitGroup
	for worker := range 4 {
		all.Go(func() {
			for i := range 25 {
				id := put(t, s, 1000*worker+i)
				if out, err := exec.CommandContext(t.Context(), s.path(id)).CombinedOutput(); err != nil {
					t.Errorf("%v %s", err, out)
				}
			}
		})
	}
	all.Wait()
}

func TestWriter_KeepAliveHoldsBackOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStore(t, filepath.Join(t.TempDir(), "programs"), 250)
		_, id := script(t, 1)

		w, err := s.Create(t.Context(), id, 100)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		touch(w.file.Name()) // with the simulated clock
		defer w.KeepAlive(t.Context())()

		ctx, cancel := context.WithTimeout(t.Context(), 2*writerStalled)
		defer cancel()
		if _, err := s.Create(ctx, id, 100); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a second writer did not wait: %v", err)
		}
	})
}
