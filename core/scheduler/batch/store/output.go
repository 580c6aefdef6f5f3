package store

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	outputSuffix = ".output"
	maxPageBytes = 8 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// header precedes the output of each attempt. It has batch.OutputHeaderSize bytes.
type header struct {
	Checksum               uint32 // of the rest of the header, and the data
	Index                  uint32
	StdoutKept, StderrKept uint32
	StdoutSize, StderrSize int64
}

func (h header) checksum(stdout, stderr []byte) uint32 {
	encoded, _ := binary.Append(nil, binary.LittleEndian, h) // cannot fail for this type
	sum := crc32.Checksum(encoded[4:], castagnoli)
	sum = crc32.Update(sum, castagnoli, stdout)
	return crc32.Update(sum, castagnoli, stderr)
}

func (s *Store) outputPath(number int64) string {
	return filepath.Join(s.directory, strconv.FormatInt(number, 10)+outputSuffix)
}

// writeOutput writes and deletes output files. A failure loses only that output.
func (s *Store) writeOutput(changes []change) {
	byBatch := map[int64][]batch.Write{}
	for i := range changes {
		for _, w := range changes[i].Writes {
			byBatch[w.Batch] = append(byBatch[w.Batch], w)
		}
		for _, number := range changes[i].Expired {
			s.removeOutput(s.outputPath(number))
		}
	}

	for number, writes := range byBatch {
		if err := s.appendOutput(number, writes); err != nil {
			s.mu.Lock()
			isFirst := s.failures[number] == nil
			s.failures[number] = err
			s.mu.Unlock()
			if isFirst {
				s.log.Error("failed to save the output of a batch", "batch", number, "error", err)
			}
		}
	}
}

// appendOutput writes attempts whose offsets are consecutive.
func (s *Store) appendOutput(number int64, writes []batch.Write) (err error) {
	f, err := os.OpenFile(s.outputPath(number), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	info, err := f.Stat()
	if err != nil {
		return err
	}

	isNew := info.Size() < int64(len(batch.OutputVersionLine))
	if isNew {
		if _, err := f.WriteString(batch.OutputVersionLine); err != nil {
			return err
		}
	}

	buffer := bufio.NewWriterSize(io.NewOffsetWriter(f, writes[0].Offset), 32<<10) // Flush reports all errors
	for _, w := range writes {
		stdout := &w.Outcome.Stdout
		stderr := &w.Outcome.Stderr
		h := header{
			Index:      uint32(w.Outcome.Task.Index),
			StdoutKept: uint32(len(stdout.Data)),
			StderrKept: uint32(len(stderr.Data)),
			StdoutSize: stdout.Size,
			StderrSize: stderr.Size,
		}
		h.Checksum = h.checksum(stdout.Data, stderr.Data)
		_ = binary.Write(buffer, binary.LittleEndian, h)
		_, _ = buffer.Write(stdout.Data)
		_, _ = buffer.Write(stderr.Data)
	}

	if err := errors.Join(buffer.Flush(), f.Sync()); err != nil || !isNew {
		return err
	}

	if d, err := os.Open(s.directory); err == nil {
		// Not every system can sync a directory.
		_ = d.Sync()
		_ = d.Close()
	}

	return nil
}

func (s *Store) removeOutput(path string) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("failed to delete the output of an old batch", "error", err)
	}
}

// removeStrayOutput deletes the output of batches that are not in the journal, whose numbers
// may be used again.
func (s *Store) removeStrayOutput(saved *record.State) {
	entries, _ := os.ReadDir(s.directory) // the journal reports an unusable directory
	for _, e := range entries {
		number, isOutput := strings.CutSuffix(e.Name(), outputSuffix)
		if _, known := record.Batches.Get(saved, number); isOutput && !known && strings.Trim(number, "0123456789") == "" {
			s.removeOutput(filepath.Join(s.directory, e.Name()))
		}
	}
}

// ReadOutput adds the output to the tasks of a page, which it shortens if that is large. The
// output must have been saved.
func (s *Store) ReadOutput(number int64, page *batch.TasksPage) {
	f, openErr := s.openOutput(number)
	if openErr == nil {
		defer func() { _ = f.Close() }()
	}

	size := 0
	for i := range page.Tasks {
		t := &page.Tasks[i]
		if size > maxPageBytes {
			page.Tasks = page.Tasks[:i]
			page.Next = t.Index
			page.More = true
			return
		}

		if t.Offset == 0 {
			continue
		}

		err := openErr
		if err == nil {
			err = readAttempt(f, t)
		}

		size += len(t.Stdout.Data) + len(t.Stderr.Data)
		if err != nil {
			s.mu.Lock()
			t.OutputLost = cmp.Or(s.failures[number], err).Error()
			s.mu.Unlock()
		}
	}
}

func (s *Store) openOutput(number int64) (*os.File, error) {
	f, err := os.Open(s.outputPath(number))
	if err != nil {
		return nil, err
	}

	line := make([]byte, len(batch.OutputVersionLine))
	if _, err := io.ReadFull(f, line); err != nil || string(line) != batch.OutputVersionLine {
		_ = f.Close()
		return nil, fmt.Errorf("%s begins with %q instead of %q; it is damaged, or needs a newer gdask",
			f.Name(), line, batch.OutputVersionLine)
	}
	return f, nil
}

func readAttempt(f *os.File, t *batch.Task) error {
	damaged := func() error { return fmt.Errorf("%s is damaged or incomplete at byte %d", f.Name(), t.Offset) }
	var encoded [batch.OutputHeaderSize]byte
	var h header
	if _, err := f.ReadAt(encoded[:], t.Offset); err != nil {
		return damaged()
	}
	if err := binary.Read(bytes.NewReader(encoded[:]), binary.LittleEndian, &h); err != nil {
		return damaged()
	}
	if int(h.Index) != t.Index || max(h.StdoutKept, h.StderrKept) > 2*wire.KeptOutput {
		return damaged()
	}

	data := make([]byte, h.StdoutKept+h.StderrKept)
	stdout, stderr := data[:h.StdoutKept], data[h.StdoutKept:]
	if _, err := f.ReadAt(data, t.Offset+batch.OutputHeaderSize); err != nil || h.Checksum != h.checksum(stdout, stderr) {
		return damaged()
	}

	t.Stdout = wire.CapturedOutput{Data: stdout, Size: h.StdoutSize}
	t.Stderr = wire.CapturedOutput{Data: stderr, Size: h.StderrSize}
	return nil
}
