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
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// Old is the content of a state file, which releases without a journal wrote when they
// were suspended. The file has a version line, gob values and a CRC-64.
type Old struct {
	Path    string
	Saved   time.Time
	Records []record.Record // empty if the journal already has them

	// Workers holds all workers by address, including those that tasks do not wait for.
	Workers map[string]record.Worker
}

// OldPath returns the path of the state file for schedulers at address.
func OldPath(directory, address string) string {
	return filepath.Join(directory, url.PathEscape(address)+oldSuffix)
}

// magic starts every file. It is followed by the version and a newline.
const magic = "gdask scheduler state "

// ReadOld converts the state file at the first of the paths that has one, and returns
// nil if none does. journal is the state that the records will be added to. The file is
// never changed.
func ReadOld(journal *record.State, paths ...string) (*Old, error) {
	for _, path := range paths {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
			continue
		}

		s, sum, err := read(path)
		if err != nil {
			return nil, fmt.Errorf("read the previous scheduler's state in %s: %w; to start without it, move the file away",
				path, err)
		}

		old := &Old{Path: path, Saved: s.Saved}
		id := strconv.FormatUint(sum, 16)
		if _, converted := record.Migrations.Get(journal, id); !converted {
			old.Records = append(s.records(), record.Migrations.Put(id, true))
		}

		old.Workers = map[string]record.Worker{}
		for _, w := range s.Loop.Tasks.Workers {
			old.Workers[w.Address] = w.record()
		}
		return old, nil
	}
	return nil, nil //nolint:nilnil // most schedulers start without a state file
}

func read(path string) (s *savedState, sum uint64, err error) {
	f, size, err := fsutil.OpenPrivate(path)
	if err != nil {
		return nil, 0, err
	}
	defer func() { _ = f.Close() }()

	line, err := bufio.NewReader(io.LimitReader(f, 100)).ReadString('\n')
	version, isState := strings.CutPrefix(strings.TrimSuffix(line, "\n"), magic)
	if err != nil || !isState {
		return nil, 0, errCorrupt
	}
	if version != "1" {
		return nil, 0, fmt.Errorf("file was written by a newer release of gdask: "+
			"format version is %s, but this release supports 1", version)
	}

	if sum, err = checkSum(io.NewSectionReader(f, 0, size)); err != nil {
		return nil, 0, err
	}
	if s, err = decode(io.NewSectionReader(f, int64(len(line)), size)); err != nil {
		return nil, 0, fmt.Errorf("%w: %w", errCorrupt, err)
	}
	return s, sum, nil
}

var errCorrupt = errors.New("file is corrupt or truncated")

// checkSum verifies the file's content against its trailing checksum, and returns that.
func checkSum(f *io.SectionReader) (want uint64, err error) {
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	if _, err := io.CopyN(sum, f, f.Size()-8); err != nil {
		return 0, errCorrupt
	}

	if err := binary.Read(f, binary.BigEndian, &want); err != nil {
		return 0, errCorrupt
	}
	if want != sum.Sum64() {
		return 0, errCorrupt
	}
	return want, nil
}

// decode reads the state, followed by the tasks one by one.
func decode(f *io.SectionReader) (*savedState, error) {
	r := bufio.NewReaderSize(f, 1<<20)
	d := gob.NewDecoder(r) // does not read ahead, because r is an io.ByteReader
	s := new(savedState)
	if err := d.Decode(s); err != nil {
		return nil, err
	}

	for {
		var t struct {
			Task  savedTask
			Parts []int // sizes of the run spec and of its frames, which follow as raw bytes
			Last  bool  // marks the end of the tasks; this value holds no task
		}
		if err := d.Decode(&t); err != nil || t.Last {
			return s, err
		}

		for i, n := range t.Parts {
			if n < 0 || int64(n) > f.Size() {
				return nil, fmt.Errorf("run spec of %d bytes", n)
			}

			b := make([]byte, n)
			if _, err := io.ReadFull(r, b); err != nil {
				return nil, err
			}

			spec := &t.Task.Definition.RunSpec
			if i == 0 {
				spec.Raw = b
			} else {
				spec.Frames = append(spec.Frames, b)
			}
		}

		s.tasks = append(s.tasks, t.Task)
	}
}
