package program

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// ForData returns a view of the store that accepts any file, such as the layers of a Python
// environment. Such files come in sets, so adding one evicts nothing: call MakeRoom for each set.
func (s *Store) ForData() *Store {
	view := *s
	view.data = true
	return &view
}

// systemOf returns an executable's operating system, or an error if the store rejects the file.
func (s *Store) systemOf(f *os.File) (system string, err error) {
	if !s.data {
		system, _, err = Platform(f)
	}
	return system, err
}

// Dir returns the store's directory, in which each file is named by its ID.
func (s *Store) Dir() string { return s.dir }

// MakeRoom evicts what is old, and then as much as is necessary to add size bytes.
func (s *Store) MakeRoom(size int64) error {
	if s.locksUnsupported() {
		return nil
	}
	return s.makeRoom(size, size)
}

// Hold opens a file and prevents its eviction until it is closed. Unlike Open, it verifies only the size.
func (s *Store) Hold(ctx context.Context, id string, size int64) (*os.File, error) {
	f, err := s.openLocked(ctx, id)
	if err != nil {
		return nil, err
	}

	if info, err := f.Stat(); err != nil || info.Size() != size {
		_ = f.Close()
		_ = s.remove(id) // truncated by a crash, unless it is in use and the caller's size is wrong
		return nil, ErrNotStored
	}

	s.markUsed(id)
	return f, nil
}

// Source returns a stored file for uploading.
func (s *Store) Source(id string) (*Source, error) {
	info, err := os.Stat(s.path(id))
	if err != nil || !ValidID(id) {
		return nil, fmt.Errorf("%.12s in %s: %w", id, s.dir, ErrNotStored)
	}

	open := func() (io.ReadSeekCloser, error) { return os.Open(s.path(id)) }
	return &Source{ID: id, Name: id[:12], Size: info.Size(), open: open}, nil
}

// Put adds the file that write produces, and returns its ID and size.
func (s *Store) Put(ctx context.Context, write func(io.Writer) error) (id string, size int64, err error) {
	w, err := s.newWriter(ctx, rand.Text(), 0)
	if err != nil {
		return "", 0, err
	}

	err = write(io.MultiWriter(w.file, w.hash))
	if err == nil {
		size, err = w.file.Seek(0, io.SeekCurrent)
	}
	if err != nil {
		return "", 0, errors.Join(err, w.Close())
	}

	w.id = hex.EncodeToString(w.hash.Sum(nil))
	return w.id, size, w.commit(ctx)
}

// noteSuffix is the file name suffix of notes.
const noteSuffix = ".note"

// SetNote caches a small value under a key that has the form of an ID. Notes are evicted like programs.
func (s *Store) SetNote(key string, value []byte) {
	_ = fsutil.WriteAtomic(s.path(key+noteSuffix), fsutil.WriteOptions{}, fsutil.Content(value)) // only a cache
}

// Note returns the value of a note, or nil.
func (s *Store) Note(key string) []byte {
	s.markUsed(key + noteSuffix)
	value, _ := os.ReadFile(s.path(key + noteSuffix)) // only a cache
	return value
}
