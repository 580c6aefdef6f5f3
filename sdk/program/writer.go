package program

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/wait"
)

const (
	// partSuffix is the file name suffix of programs that are being written.
	partSuffix = ".part"

	// unlockedSuffix replaces partSuffix on a file system without locks. Hosts that do have
	// locks would take an unlocked partial file for abandoned.
	unlockedSuffix = ".unlocked"

	// writerStalled is how long a writer may make no progress before other processes
	// write the program themselves.
	writerStalled = 10 * time.Second
)

// Writer adds a program to a store.
type Writer struct {
	store   *Store
	file    *os.File
	id      string
	size    int64
	written int64
	hash    hash.Hash
	closed  bool

	unlocked bool // the file system has no locks, so other writers may be adding the same program
}

// Create starts writing a program of the given size in bytes, evicting other programs if
// the store is full. If another process is writing the same program, Create waits for it.
// It returns a nil Writer if the program is then already in the store.
func (s *Store) Create(ctx context.Context, id string, size int64) (*Writer, error) {
	if !ValidID(id) {
		return nil, fmt.Errorf("invalid program ID %q", id)
	}
	if size <= 0 {
		return nil, fmt.Errorf("invalid size %d of program %s", size, id)
	}
	if s.size > 0 && size > s.size {
		return nil, s.fullError(room{limit: s.size}, size, 0)
	}
	if size > DefaultStoreSize { // makeRoom checks too, but only once a file of this size exists
		if err := s.CheckRoom(size); err != nil {
			return nil, err
		}
	}

	w, err := s.newWriter(ctx, id, size)
	if w == nil || err != nil {
		return nil, err
	}

	// Discard any earlier contents, and let other processes see the full size immediately.
	clearErr := w.file.Truncate(0)
	growErr := w.file.Truncate(size)
	if err := errors.Join(clearErr, growErr); err != nil {
		return nil, errors.Join(err, w.Close())
	}

	if !w.unlocked && !s.data {
		if err := s.makeRoom(size, 0); err != nil {
			return nil, errors.Join(err, w.Close())
		}
	}
	return w, nil
}

// newWriter returns a Writer with a partial file, or nil if the program is already in the store.
func (s *Store) newWriter(ctx context.Context, id string, size int64) (*Writer, error) {
	f, err := s.createPart(ctx, id)
	unlocked := errors.Is(err, fsutil.ErrLockUnsupported)
	if unlocked {
		f, err = os.CreateTemp(s.dir, id+".*"+unlockedSuffix)
	}
	if f == nil || err != nil {
		return nil, err
	}
	return &Writer{store: s, file: f, id: id, size: size, hash: sha256.New(), unlocked: unlocked}, nil
}

// createPart creates and locks a partial file for a program. It returns nil if the
// program is already in the store.
func (s *Store) createPart(ctx context.Context, id string) (*os.File, error) {
	n := 0
	for !s.Has(id) {
		// Check before creating a partial file, which could not be removed safely without locks.
		if s.locksUnsupported() {
			return nil, fsutil.ErrLockUnsupported
		}

		path := s.path(id) + "." + strconv.Itoa(n) + partSuffix
		f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o700)
		if err != nil {
			return nil, fmt.Errorf("write program: %w", err)
		}

		err = fsutil.TryLock(f, fsutil.Exclusive)
		if errors.Is(err, fsutil.ErrLockUnsupported) {
			return nil, errors.Join(err, f.Close())
		}
		if err == nil && fsutil.IsAt(f, path) {
			if !s.Has(id) { // another writer may have finished before we got the lock
				return f, nil
			}
			return nil, errors.Join(os.Remove(path), f.Close())
		}

		// Another process holds this partial file. Wait for it, or use the next name if it has stalled.
		st, err := f.Stat()
		_ = f.Close()

		if err == nil && time.Since(st.ModTime()) > writerStalled {
			n++ // that process is frozen or waiting for data
			continue
		}
		if err := wait.Sleep(ctx, lockRetryDelay); err != nil {
			return nil, fmt.Errorf("wait for another process to finish writing %s: %w", path, err)
		}
	}

	return nil, nil
}

// Written returns the number of bytes written so far.
func (w *Writer) Written() int64 { return w.written }

// ReadAt implements io.ReaderAt for the bytes that have been written. It may be called concurrently
// with the other methods, and fails after Commit or Close.
func (w *Writer) ReadAt(b []byte, offset int64) (int, error) { return w.file.ReadAt(b, offset) }

// KeepAlive makes other processes wait for this writer even while no data arrives, until stop is called.
func (w *Writer) KeepAlive(ctx context.Context) (stop func()) {
	return keepTouching(ctx, w.file.Name(), writerStalled/10)
}

// Write implements io.Writer. It returns an error if the data exceeds the program's size.
func (w *Writer) Write(b []byte) (int, error) {
	if int64(len(b)) > w.size-w.written {
		return 0, fmt.Errorf("received more than the expected %d bytes for program %s", w.size, w.id)
	}

	n, err := w.file.Write(b)
	w.written += int64(n)
	_, _ = w.hash.Write(b[:n]) // never fails
	return n, err
}

// Commit verifies the size and hash and adds the program to the store, ready to execute.
// On error, the partial file is removed.
func (w *Writer) Commit(ctx context.Context) error {
	sum := hex.EncodeToString(w.hash.Sum(nil))
	if w.written != w.size || sum != w.id {
		err := fmt.Errorf("program %s was corrupted in transit: received %d of %d bytes, with hash %s",
			w.id, w.written, w.size, sum)
		return errors.Join(err, w.Close())
	}
	return w.commit(ctx)
}

func (w *Writer) commit(ctx context.Context) error {
	if _, err := w.store.systemOf(w.file); err != nil {
		return errors.Join(fmt.Errorf("program %s: %w", w.id, err), w.Close())
	}

	if (w.unlocked || w.store.data) && w.store.Has(w.id) { // another writer was first, and its file may be in use
		return w.Close()
	}

	if err := w.file.Chmod(0o500); err != nil {
		return errors.Join(fmt.Errorf("store program %s: %w", w.id, err), w.Close())
	}
	if err := os.Rename(w.file.Name(), w.store.path(w.id)); err != nil {
		return errors.Join(fmt.Errorf("store program %s: %w", w.id, err), w.Close())
	}

	w.closed = true
	if err := w.file.Close(); err != nil || w.store.data {
		return err
	}
	return awaitExecutable(ctx, w.store.path(w.id))
}

// Close discards the partial file. It has no effect after Commit.
func (w *Writer) Close() error {
	if w.closed {
		return nil
	}

	w.closed = true
	return errors.Join(os.Remove(w.file.Name()), w.file.Close())
}

// Add copies an executable into the store, unless it is already there.
func (s *Store) Add(ctx context.Context, from *Source) error {
	if s.Has(from.ID) {
		return nil
	}

	content, err := from.Open()
	if err != nil {
		return fmt.Errorf("copy program to %s: %w", s.dir, err)
	}
	defer func() { _ = content.Close() }()

	w, err := s.Create(ctx, from.ID, from.Size)
	if w == nil || err != nil {
		return err
	}

	// The kernel copies file to file, which takes a few milliseconds at most. Open
	// verifies the hash.
	n, err := io.Copy(w.file, io.LimitReader(content, from.Size))
	if err == nil && n != from.Size {
		err = fmt.Errorf("%s is truncated: got %d of %d bytes", from.Name, n, from.Size)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("copy program to %s: %w", s.dir, err), w.Close())
	}

	return w.commit(ctx)
}
