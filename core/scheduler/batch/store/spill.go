package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/wire"
)

// A spill file holds the middle of a long stream, whose start and end are in the batch's output
// file. It consists of chunks, each followed by its checksum.
const (
	chunkSize       = wire.KeptOutput
	storedChunkSize = chunkSize + crc32.Size

	// maxStream ends a task that prints forever.
	maxStream int64 = 8 << 30

	// A spill file must leave as much free space as it takes, within these bounds.
	minReserve = 4 << 20
	maxReserve = 1 << 30

	// spillSyncInterval keeps the last sync short, since other outcomes wait for it.
	spillSyncInterval = 32 << 20
)

func (s *Store) spillDirectory(number int64, index int) string {
	return filepath.Join(s.path(number, spillSuffix), strconv.Itoa(index))
}

func (s *Store) spillPath(number int64, index int, spill int64, stream int) string {
	return filepath.Join(s.spillDirectory(number, index), fmt.Sprintf("%d.%d", spill, stream+1))
}

// chunkPosition returns where the chunk with a given byte of the stream starts in the file.
func chunkPosition(offset int64) int64 { return (offset/chunkSize - 1) * storedChunkSize }

// WriteSpill stores a chunk, which may be a repetition. If that fails, it frees the file's space.
func (s *Store) WriteSpill(c *wire.SpillChunk) error {
	if len(c.Data) != chunkSize || c.Offset <= 0 || c.Offset%chunkSize != 0 {
		return fmt.Errorf("invalid chunk of %d bytes at offset %d", len(c.Data), c.Offset)
	}

	path := s.spillPath(c.Task.Batch, c.Task.Index, c.Spill, c.Stream)
	err := s.writeChunk(path, c)
	if err == nil {
		return nil
	}

	s.remove(path)
	if pathErr, ok := errors.AsType[*os.PathError](err); ok {
		pathErr.Path = s.directory // so that equal causes are grouped
	}
	return fmt.Errorf("%w; write long output to files with --stdout FILE and --stderr FILE", err)
}

func (s *Store) writeChunk(path string, c *wire.SpillChunk) (err error) {
	if c.Offset+chunkSize >= maxStream {
		return fmt.Errorf("the task printed more than the limit of %s", units.FormatBytes(maxStream))
	}
	if freeSpace(s.directory) < min(max(c.Offset, minReserve), maxReserve) {
		return fmt.Errorf("the disk of %s is almost full", s.directory)
	}

	flags := os.O_WRONLY
	position := chunkPosition(c.Offset)
	if position == 0 {
		flags |= os.O_CREATE
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
	}

	f, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	// A crash of the machine loses the chunks since the last sync.
	if err := checkSize(f, position); err != nil {
		return err
	}

	sum := binary.LittleEndian.AppendUint32(nil, crc32.Checksum(c.Data, castagnoli))
	if _, err := f.WriteAt(c.Data, position); err != nil {
		return err
	}
	if _, err := f.WriteAt(sum, position+chunkSize); err != nil {
		return err
	}

	if c.Offset%spillSyncInterval == 0 {
		return f.Sync()
	}
	return nil
}

func checkSize(f *os.File, least int64) error {
	info, err := f.Stat()
	if err == nil && info.Size() < least {
		return damaged(f)
	}
	return err
}

// ReadSpill returns the bytes from the requested offset to the end of their chunk.
func (s *Store) ReadSpill(r batch.SpillRequest) ([]byte, error) {
	number, err := strconv.ParseInt(r.Batch, 10, 64)
	if err != nil {
		return nil, fmt.Errorf("invalid request: %w", err)
	}

	f, err := os.Open(s.spillPath(number, r.Index, r.Spill, r.Stream))
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	chunk := make([]byte, storedChunkSize)
	if err := readChunk(f, chunk, chunkPosition(r.Offset)); err != nil {
		return nil, err
	}
	return chunk[r.Offset%chunkSize : chunkSize], nil
}

func readChunk(f *os.File, chunk []byte, position int64) error {
	if err := readAt(f, chunk, position); err != nil {
		return err
	}
	if crc32.Checksum(chunk[:chunkSize], castagnoli) != binary.LittleEndian.Uint32(chunk[chunkSize:]) {
		return damaged(f)
	}
	return nil
}

// readAt treats a file that is too short as damaged.
func readAt(f *os.File, b []byte, position int64) error {
	_, err := f.ReadAt(b, position)
	if errors.Is(err, io.EOF) {
		return damaged(f)
	}
	return err
}

// eachSpill checks that the spill files of an entry are long enough, and passes each to use.
func (s *Store) eachSpill(number, spill int64, h header, flags int, use func(f *os.File, size int64) error) error {
	for stream, printed := range []int64{h.StdoutSize, h.StderrSize} {
		if printed <= 2*chunkSize || spill == 0 { // earlier releases cut long streams, and their tasks succeed
			continue
		}

		f, err := os.OpenFile(s.spillPath(number, int(h.Index), spill, stream), flags, 0)
		if err != nil {
			return err
		}

		size := chunkPosition(printed - 1) // the last chunk is within the stream's end
		err = checkSize(f, size)
		if err == nil {
			err = use(f, size)
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}

	return nil
}

// syncSpills makes the spill files of a finished attempt durable.
func (s *Store) syncSpills(o *wire.Outcome) error {
	return s.eachSpill(o.Task.Batch, o.Spill, headerOf(o), os.O_WRONLY, func(f *os.File, _ int64) error {
		task := filepath.Dir(f.Name())
		return errors.Join(f.Sync(), fsutil.SyncDir(task), fsutil.SyncDir(filepath.Dir(task)), fsutil.SyncDir(s.directory))
	})
}
