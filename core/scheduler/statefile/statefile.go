// Package statefile reads and writes the files that carry a scheduler's state across a
// planned restart at the same address. Each file is read only once, and is private to the
// user because it contains task functions and arguments.
package statefile

import (
	"bufio"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/privatefile"
	"github.com/gdask/gdask/sdk/helper/process"
)

// Version is the file format version. Increment it when earlier releases can no longer
// read a file, and keep support for reading older versions. Adding a field does not
// require a new version, since readers ignore unknown fields.
const Version = 1

// magic starts every file. It is followed by the version and a newline.
const magic = "gdask scheduler state "

// State is the content of a state file.
type State struct {
	Address string
	Saved   time.Time
	Until   time.Time // when workers and clients stop trying to reconnect
	Loop    loop.Saved
	Other   requests.Saved
}

// IsEmpty reports whether there is nothing for the next scheduler to restore.
func (s *State) IsEmpty() bool {
	t, c, d := &s.Loop.Tasks, &s.Loop.Coordination, &s.Other
	return len(t.Workers)+len(t.Tasks)+len(s.Loop.Clients)+len(c.Queues)+len(c.Variables)+len(c.Semaphores)+len(c.Flags)+
		len(d.Data.Datasets)+len(d.Data.Metadata)+len(d.SchedulerPlugins)+len(d.Workers.Plugins)+len(d.Workers.DaskPlugins)+
		len(d.Workers.NannyPlugins)+len(d.Workers.DaskNannyPlugins) == 0
}

// Directory returns the private directory for state files, which is a subdirectory of
// given. If given is empty, it uses the user's cache directory or, if that is not
// writable (as in many containers), the user's socket directory.
func Directory(given string) (string, error) {
	if given == "" {
		cache, err := os.UserCacheDir()
		given = filepath.Join(cache, "gdask")
		if err != nil || !process.CanMake(given) {
			given, err = process.UserDir(process.RunDirBases(os.Getenv("XDG_RUNTIME_DIR"))...)
		}
		if err != nil {
			return "", field.Errorf("find a directory for the scheduler state: %w; set %s", err, field.Name("Scheduler.StateDirectory"))
		}
	}
	return filepath.Join(given, "schedulers"), nil
}

func pathOf(directory, address string) string {
	return filepath.Join(directory, url.PathEscape(address)+suffix)
}

const suffix = ".state"

// CertificatesPath returns the path of the file that holds the temporary certificates for
// schedulers at address.
func CertificatesPath(directory, address string) string {
	return filepath.Join(directory, url.PathEscape(address)+".certificates.json")
}

// Write writes the state file for s.Address.
func Write(directory string, s *State) error {
	return privatefile.Write(pathOf(directory, s.Address), func(w io.Writer) error { return encode(w, s) })
}

// taskRecord is the encoding of one task. The run spec follows as raw bytes, because it
// may exceed gob's size limit.
type taskRecord struct {
	Task  state.SavedTask
	Parts []int // sizes of RunSpec.Raw and of each frame
	Last  bool  // marks the end of the tasks; this record holds no task
}

func encode(file io.Writer, s *State) error {
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	w := bufio.NewWriterSize(io.MultiWriter(file, sum), 1<<20)
	if _, err := fmt.Fprintf(w, "%s%d\n", magic, Version); err != nil {
		return err
	}
	e := gob.NewEncoder(w)
	head := *s
	head.Loop.Tasks.Tasks = nil
	if err := e.Encode(&head); err != nil {
		return err
	}
	for i := range s.Loop.Tasks.Tasks {
		r := taskRecord{Task: s.Loop.Tasks.Tasks[i]}
		spec := message.Encode(r.Task.Definition.RunSpec)
		r.Task.Definition.RunSpec.Raw, r.Task.Definition.RunSpec.Frames, r.Task.Definition.RunSpec.Ref = nil, nil, nil
		parts := append([][]byte{spec.Raw}, spec.Frames...)
		for _, p := range parts {
			r.Parts = append(r.Parts, len(p))
		}
		if err := e.Encode(&r); err != nil {
			return err
		}
		for _, p := range parts {
			if _, err := w.Write(p); err != nil {
				return err
			}
		}
	}
	if err := errors.Join(e.Encode(&taskRecord{Last: true}), w.Flush()); err != nil {
		return err
	}
	return binary.Write(file, binary.BigEndian, sum.Sum64())
}

// Take reads and removes the state file for address. It returns nil if the file does not
// exist or has expired. If the file is unusable, Take still removes it and returns an
// error explaining why.
func Take(directory, address string, now time.Time) (*State, error) {
	path := pathOf(directory, address)
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // most schedulers start without a state file
	}
	s, err := read(path)
	if err == nil && s.Address != address {
		err = fmt.Errorf("file is for a different address %q", s.Address)
	}
	if removed := os.Remove(path); err == nil && removed != nil {
		err = removed // otherwise the next start would read it again
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("ignoring the previous scheduler's state in %s: %w", path, err)
	case now.After(s.Until):
		return nil, nil //nolint:nilnil // workers and clients have stopped waiting
	}
	return s, nil
}

func read(path string) (*State, error) {
	f, size, err := privatefile.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return decode(f, size)
}

// errDamaged is returned for a corrupt or truncated file.
var errDamaged = errors.New("file is corrupt or truncated")

func decode(f io.ReadSeeker, size int64) (*State, error) {
	r := bufio.NewReaderSize(f, 1<<20)
	line, err := r.ReadString('\n')
	version := 0
	if _, scanned := fmt.Sscanf(strings.TrimPrefix(line, magic), "%d\n", &version); err != nil || scanned != nil || !strings.HasPrefix(line, magic) {
		return nil, errDamaged
	}
	if version > Version {
		return nil, fmt.Errorf("file was written by a newer release of gdask: format version is %d, but this release supports up to %d", version, Version)
	}
	if err := checkSum(f, size); err != nil {
		return nil, err
	}
	if _, err := f.Seek(int64(len(line)), io.SeekStart); err != nil {
		return nil, err
	}
	r.Reset(f)
	d := gob.NewDecoder(r) // does not read ahead, because r is an io.ByteReader
	s := new(State)
	if err := d.Decode(s); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	for {
		var t taskRecord
		if err := d.Decode(&t); err != nil {
			return nil, fmt.Errorf("%w: %w", errDamaged, err)
		}
		if t.Last {
			return s, nil
		}
		for i, n := range t.Parts {
			if n < 0 || int64(n) > size {
				return nil, errDamaged
			}
			var b []byte
			if n > 0 {
				b = make([]byte, n)
			}
			if _, err := io.ReadFull(r, b); err != nil {
				return nil, fmt.Errorf("%w: %w", errDamaged, err)
			}
			if spec := &t.Task.Definition.RunSpec; i == 0 {
				spec.Raw = b
			} else {
				spec.Frames = append(spec.Frames, b)
			}
		}
		s.Loop.Tasks.Tasks = append(s.Loop.Tasks.Tasks, t.Task)
	}
}

// checkSum verifies the file's content against its trailing checksum.
func checkSum(f io.ReadSeeker, size int64) error {
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if _, err := io.CopyN(sum, f, size-8); err != nil {
		return errDamaged
	}
	var want uint64
	if binary.Read(f, binary.BigEndian, &want) != nil || want != sum.Sum64() {
		return errDamaged
	}
	return nil
}

// RemoveOld removes state files that are more than a day old, left by schedulers that
// never restarted.
func RemoveOld(directory string, now time.Time) {
	paths, _ := filepath.Glob(filepath.Join(directory, "*"+suffix))
	for _, path := range paths {
		if st, err := os.Lstat(path); err == nil && now.Sub(st.ModTime()) > 24*time.Hour {
			_ = os.Remove(path) // retried on the next start
		}
	}
}
