package cache

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"
)

const (
	entrySuffix     = ".result"
	temporarySuffix = ".partial"

	// abandonedAfter is the age at which a temporary file must belong to a worker that died.
	abandonedAfter = time.Hour

	// blockSize is the least disk space that a file takes.
	blockSize = 4096

	// scansPerLimit is how often a worker scans the directory while it writes limit bytes.
	scansPerLimit = 16
)

// A store keeps one file per result. Workers share a directory without locks: entries
// appear atomically, and one that is removed during a read stays readable or is a miss.
type store struct {
	directory string
	limit     int64 // in bytes

	written  atomic.Int64 // bytes written since the last scan
	scanning atomic.Bool
}

func (s *store) open() error {
	if err := s.makeDirectory(); err != nil {
		return err
	}
	return s.evict() // the limit may have been lowered
}

func (s *store) makeDirectory() error {
	if err := os.MkdirAll(s.directory, 0o700); err != nil {
		return err
	}
	return checkPrivate(s.directory)
}

// get returns an entry and marks it as recently used.
func (s *store) get(name string) ([]byte, error) {
	if err := checkPrivate(s.directory); err != nil {
		return nil, err
	}
	path := filepath.Join(s.directory, name+entrySuffix)
	_ = os.Chtimes(path, time.Time{}, time.Now()) // ReadFile reports a missing entry
	return os.ReadFile(path)
}

// put adds or replaces an entry. It does not sync the file, because an entry damaged by a
// power failure fails its checksum.
func (s *store) put(name string, data []byte) error {
	size := max(int64(len(data)), blockSize)
	if size > s.limit-s.headroom() {
		return nil
	}

	if err := s.makeDirectory(); err != nil { // users may delete it to clear the cache
		return err
	}

	f, err := os.CreateTemp(s.directory, "*"+temporarySuffix)
	if err != nil {
		return err
	}

	_, err = f.Write(data)
	err = errors.Join(err, f.Close())
	if err == nil {
		err = os.Rename(f.Name(), filepath.Join(s.directory, name+entrySuffix))
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}

	written := s.written.Add(size)
	if written < s.headroom() {
		return nil
	}

	if !s.scanning.CompareAndSwap(false, true) {
		return nil
	}
	defer s.scanning.Store(false)
	return s.evict()
}

// headroom is the space that a scan leaves for this worker's writes until the next scan.
// Each additional worker can take the directory over the limit by that much.
func (s *store) headroom() int64 { return s.limit / scansPerLimit }

// evict removes the least recently used entries that do not fit, and abandoned temporary
// files. It scans the directory in order to see the entries of other workers.
func (s *store) evict() error {
	s.written.Store(0)

	files, err := os.ReadDir(s.directory)
	var entries []fs.FileInfo
	for _, f := range files {
		info, statErr := f.Info()
		switch {
		case statErr != nil: // another worker removed it
		case filepath.Ext(f.Name()) == entrySuffix:
			entries = append(entries, info)
		case filepath.Ext(f.Name()) == temporarySuffix && time.Since(info.ModTime()) > abandonedAfter:
			err = errors.Join(err, s.remove(info))
		}
	}

	slices.SortFunc(entries, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })

	room := s.limit - s.headroom()
	for _, entry := range entries {
		room -= max(entry.Size(), blockSize)
		if room < 0 {
			err = errors.Join(err, s.remove(entry))
		}
	}
	return err
}

func (s *store) remove(file fs.FileInfo) error {
	if err := os.Remove(filepath.Join(s.directory, file.Name())); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
