package program

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
)

// Source is an executable that clients in this process can send to workers.
type Source struct {
	ID       string
	Name     string // file name, for display
	OS, Arch string // see [Executable]
	Size     int64  // bytes
	open     func() (io.ReadSeekCloser, error)
}

// Open returns the executable's contents. The caller must close the reader.
func (s *Source) Open() (io.ReadSeekCloser, error) { return s.open() }

// provided holds the registered sources by program ID. A program can have one source per
// platform.
var provided struct {
	mu        sync.Mutex
	byProgram map[string][]*Source
}

// Provide registers another program with the given contents and returns its ID. Clients
// in this process send it to the workers that need it. The caller must not modify content
// afterwards.
func Provide(name string, content []byte) (id string, err error) {
	s := &Source{
		Name: name,
		Size: int64(len(content)),
		open: func() (io.ReadSeekCloser, error) { return nopCloser{bytes.NewReader(content)}, nil },
	}

	s.ID, err = Hash(bytes.NewReader(content))
	if err != nil {
		return "", fmt.Errorf("program %s: %w", name, err)
	}
	s.OS, s.Arch, err = Platform(bytes.NewReader(content))
	if err != nil {
		return "", fmt.Errorf("program %s: %w", name, err)
	}

	addSource(s.ID, s)
	return s.ID, nil
}

type nopCloser struct{ io.ReadSeeker }

func (nopCloser) Close() error { return nil }

// ProvideFile is like Provide but reads a file, which must not be modified afterwards.
func ProvideFile(path string) (id string, err error) {
	s, err := fileSource(path)
	if err != nil {
		return "", err
	}
	addSource(s.ID, s)
	return s.ID, nil
}

// ProvideOtherBuild registers a build of this program for another operating system or
// architecture. Workers on that platform run it instead of this executable.
func ProvideOtherBuild(path string) error {
	id, err := Self()
	if err != nil {
		return err
	}

	s, err := fileSource(path)
	if err != nil {
		return err
	}

	if s.ID != id {
		addSource(id, s)
	}
	return nil
}

func fileSource(path string) (*Source, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}

	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("program: %w", err)
	}
	defer func() { _ = f.Close() }()

	id, err := Hash(f)
	if err != nil {
		return nil, fmt.Errorf("program %s: %w", path, err)
	}

	s := &Source{
		ID:   id,
		Name: filepath.Base(path),
		open: func() (io.ReadSeekCloser, error) { return os.Open(path) },
	}

	s.Size, err = f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, fmt.Errorf("program %s: %w", path, err)
	}
	s.OS, s.Arch, err = Platform(f)
	if err != nil {
		return nil, fmt.Errorf("program %s: %w", path, err)
	}
	return s, nil
}

func addSource(program string, s *Source) {
	provided.mu.Lock()
	defer provided.mu.Unlock()

	if provided.byProgram == nil {
		provided.byProgram = make(map[string][]*Source)
	}
	if !slices.ContainsFunc(provided.byProgram[program], func(o *Source) bool { return o.ID == s.ID }) {
		provided.byProgram[program] = append(provided.byProgram[program], s)
	}
}

// Sources returns the executables of a program, if it is the running program or was
// provided by this process.
func Sources(program string) ([]*Source, error) {
	provided.mu.Lock()
	sources := slices.Clone(provided.byProgram[program])
	provided.mu.Unlock()

	id, err := Self()
	if err != nil || id != program {
		return sources, err
	}

	self, err := selfSource(id)
	return append([]*Source{self}, sources...), err
}

func selfSource(id string) (*Source, error) {
	f, err := openSelf()
	if err != nil {
		return nil, fmt.Errorf("open own executable: %w", err)
	}
	defer func() { _ = f.Close() }()

	st, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("open own executable: %w", err)
	}

	return &Source{
		ID:   id,
		Name: filepath.Base(os.Args[0]),
		OS:   runtime.GOOS,
		Arch: runtime.GOARCH,
		Size: st.Size(),
		open: func() (io.ReadSeekCloser, error) { return openSelf() },
	}, nil
}
