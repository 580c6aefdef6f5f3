package fsutil

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// WriteOptions configures [WriteAtomic].
type WriteOptions struct {
	// Root, if set, is the directory that the path is relative to and cannot escape.
	Root *os.Root

	// Mode sets the file's permissions, regardless of the umask. The default is 0600.
	Mode fs.FileMode

	// Sync flushes the content to disk before the file appears. See also [SyncDir].
	Sync bool

	// KeepExisting leaves an existing file unchanged, so that the first writer wins.
	KeepExisting bool

	// BeforeCommit, if set, is called just before the file appears. An error aborts the write.
	BeforeCommit func() error
}

// WriteAtomic creates or replaces a file with the output of write. Readers see the old or
// the new content, never a part of it. On error, the directory is left unchanged.
func WriteAtomic(path string, o WriteOptions, write func(io.Writer) error) error {
	var files fileSystem = hostFileSystem{}
	if o.Root != nil {
		files = o.Root
	}

	dir, _ := filepath.Split(path) // Dir would resolve ".." without regard to symbolic links
	temporary := dir + ".new-" + rand.Text()
	f, err := files.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
			pathErr.Path = path // the temporary name means nothing to the user
		}
		return err
	}
	defer func() { _ = files.Remove(temporary) }() // fails harmlessly after a rename

	err = writeContent(f, o, write)
	err = errors.Join(err, f.Close())
	if err != nil {
		return err
	}

	if o.BeforeCommit != nil {
		if err := o.BeforeCommit(); err != nil {
			return err
		}
	}

	if !o.KeepExisting {
		return files.Rename(temporary, path)
	}
	if err := files.Link(temporary, path); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

func writeContent(f *os.File, o WriteOptions, write func(io.Writer) error) error {
	if err := write(f); err != nil {
		return err
	}

	if o.Mode != 0 {
		if err := f.Chmod(o.Mode); err != nil {
			return err
		}
	}

	if o.Sync {
		return f.Sync()
	}
	return nil
}

// Content returns a function that writes data, for [WriteAtomic] and [WritePrivate].
func Content[T string | []byte](data T) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write([]byte(data))
		return err
	}
}

// SyncDir flushes a directory's entries to disk, if its file system can.
func SyncDir(path string) error {
	if runtime.GOOS == "windows" {
		return nil
	}

	f, err := os.Open(path)
	if err != nil {
		return err
	}

	err = f.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		err = nil
	}
	return errors.Join(err, f.Close())
}

// fileSystem is the part of [os.Root] that WriteAtomic uses.
type fileSystem interface {
	OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error)
	Rename(from, to string) error
	Link(from, to string) error
	Remove(name string) error
}

// hostFileSystem accepts any path. Unlike a root, it does not need to read the directory.
type hostFileSystem struct{}

func (hostFileSystem) OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}

func (hostFileSystem) Rename(from, to string) error { return os.Rename(from, to) }
func (hostFileSystem) Link(from, to string) error   { return os.Link(from, to) }
func (hostFileSystem) Remove(name string) error     { return os.Remove(name) }
