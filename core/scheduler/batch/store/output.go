package store

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/wire"
)

const maxPageBytes = 8 << 20

var (
	errDamaged = errors.New("is damaged or incomplete")
	errDropped = errors.New("an earlier release of gdask dropped it, because the batch had printed over 1 GiB")
)

func damaged(f *os.File) error { return fmt.Errorf("%s %w", f.Name(), errDamaged) }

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

func headerOf(o *wire.Outcome) header {
	return header{
		Index:      uint32(o.Task.Index),
		StdoutKept: uint32(len(o.Stdout.Data)),
		StderrKept: uint32(len(o.Stderr.Data)),
		StdoutSize: o.Stdout.Size,
		StderrSize: o.Stderr.Size,
	}
}

func (s *Store) outputPath(number int64) string { return s.path(number, outputSuffix) }

// writeOutput writes and deletes output files. A failure fails only the tasks that it affects.
func (s *Store) writeOutput(changes []change) {
	byBatch := map[int64][]*batch.Write{}
	for i := range changes {
		for j := range changes[i].Writes {
			w := &changes[i].Writes[j]
			byBatch[w.Batch] = append(byBatch[w.Batch], w)
		}

		for _, number := range changes[i].Expired {
			delete(byBatch, number)
			s.remove(s.outputPath(number))
			s.remove(s.path(number, spillSuffix))
		}
	}

	for number, writes := range byBatch {
		err := s.appendOutput(number, writes)
		if err != nil && s.lastFailure != err.Error() {
			s.lastFailure = err.Error()
			s.log.Error("failed to save the output of a batch", "batch", number, "error", err)
		}

		for _, w := range writes {
			w.Err = cmp.Or(err, s.syncSpills(w.Outcome))
		}
	}

	for i := range changes {
		changes[i].FailUnwritten()
	}
}

// appendOutput writes attempts whose offsets are consecutive.
func (s *Store) appendOutput(number int64, writes []*batch.Write) (err error) {
	f, err := os.OpenFile(s.outputPath(number), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	isNew := checkVersionLine(f) != nil // a damaged line would hide the new entries too
	if isNew {
		if _, err := f.WriteString(batch.OutputVersionLine); err != nil {
			return err
		}
	}

	buffer := bufio.NewWriterSize(io.NewOffsetWriter(f, writes[0].Offset), 32<<10) // Flush reports all errors
	for _, w := range writes {
		h := headerOf(w.Outcome)
		h.Checksum = h.checksum(w.Outcome.Stdout.Data, w.Outcome.Stderr.Data)
		_ = binary.Write(buffer, binary.LittleEndian, h)
		_, _ = buffer.Write(w.Outcome.Stdout.Data)
		_, _ = buffer.Write(w.Outcome.Stderr.Data)
	}

	if err := cmp.Or(buffer.Flush(), f.Sync()); err != nil {
		_ = f.Truncate(writes[0].Offset) // leaves the space to the journal
		return err
	}

	if isNew {
		return fsutil.SyncDir(s.directory)
	}
	return nil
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
		if err != nil && t.Status == batch.OutputLost {
			t.OutputLost = t.Detail // the original cause, such as a full disk
		} else if err != nil {
			t.OutputLost = err.Error()
		}
	}
}

func (s *Store) openOutput(number int64) (*os.File, error) {
	f, err := os.Open(s.outputPath(number))
	if err != nil {
		return nil, err
	}

	if err := checkVersionLine(f); err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

func checkVersionLine(f *os.File) error {
	line := make([]byte, len(batch.OutputVersionLine))
	err := readAt(f, line, 0)
	if err == nil && string(line) != batch.OutputVersionLine {
		return damaged(f)
	}
	return err
}

func readAttempt(f *os.File, t *batch.Task) error {
	h, err := readHeader(f, t)
	if err == nil {
		t.Stdout, t.Stderr, err = readStreams(f, h, t.Offset)
	}
	return err
}

func readHeader(f *os.File, t *batch.Task) (h header, err error) {
	if t.Offset < 0 {
		return h, errDropped
	}

	var encoded [batch.OutputHeaderSize]byte
	if err := readAt(f, encoded[:], t.Offset); err != nil {
		return h, err
	}

	_, err = binary.Decode(encoded[:], binary.LittleEndian, &h)
	if err != nil || int(h.Index) != t.Index || max(h.StdoutKept, h.StderrKept) > 2*wire.KeptOutput {
		return h, damaged(f)
	}
	return h, nil
}

func readStreams(f *os.File, h header, offset int64) (stdout, stderr wire.CapturedOutput, err error) {
	data := make([]byte, h.StdoutKept+h.StderrKept)
	if err := readAt(f, data, offset+batch.OutputHeaderSize); err != nil {
		return stdout, stderr, err
	}
	if h.Checksum != h.checksum(data[:h.StdoutKept], data[h.StdoutKept:]) {
		return stdout, stderr, damaged(f)
	}

	stdout = wire.CapturedOutput{Data: data[:h.StdoutKept], Size: h.StdoutSize}
	stderr = wire.CapturedOutput{Data: data[h.StdoutKept:], Size: h.StderrSize}
	return stdout, stderr, nil
}
