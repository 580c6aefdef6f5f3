package spill

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync"

	"github.com/gdask/gdask/sdk/helper/bounded"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// Fetching a value from its program host would copy it when memory is scarcest, so a
// program host that can do so writes the value itself. Usually it writes the spill file, and
// this process adds the checksum. If the value may need to be compressed or may exceed the
// limit, it writes to a pipe instead, which is slower.

// writeHosted writes v. The error wraps [errors.ErrUnsupported] if v must be fetched instead.
func (s *store) writeHosted(v values.FileWriter) (*file, error) {
	mayCompress := s.mayCompress()
	direct := s.maxBytes == 0
	if direct && mayCompress {
		skipsSample := s.unsampled.Add(-1) >= 0
		direct = skipsSample && !s.savesSpace()
	}
	if direct {
		return s.create(func(w *fileWriter) error { return w.writeDirectly(v) })
	}

	return s.create(func(w *fileWriter) error {
		err := w.writeThroughPipe(v, mayCompress)
		s.unsampled.Store(0)
		if w.compressing == 0 {
			s.unsampled.Store(skippedSamples)
		}
		return err
	})
}

// skippedSamples is the number of values that are written directly to a slow disk after
// one that was not worth compressing, since most jobs spill similar values.
const skippedSamples = 8

func (w *fileWriter) writeDirectly(v values.FileWriter) error {
	path, err := filepath.Abs(w.path) // tasks may change their working directory
	if err != nil {
		return err
	}
	if err := w.reserve(0); err != nil { // creates the directory
		return err
	}

	w.file, err = os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	w.writing, err = v.WriteFile(path)
	if err != nil {
		return err
	}

	header, parts, err := readHeader(w.file)
	if err != nil {
		return err
	}

	size := 0
	for i, p := range parts {
		size += paddedSize(p.size)
		w.mappable = w.mappable || (i > 0 && p.size >= wire.MinShared)
	}

	buffer := checksumBuffers.Get().(*[checksumStep]byte)
	defer checksumBuffers.Put(buffer)

	sum := crc32.New(checksumTable())
	n, err := io.CopyBuffer(sum, struct{ io.Reader }{w.file}, buffer[:]) // File.WriteTo would ignore the buffer
	if err != nil {
		return err
	}
	if n != int64(size) {
		return fmt.Errorf("program wrote %d bytes to %s, expected %d", n, path, size)
	}
	w.sum = sum.Sum32()

	headerErr := w.writeHeader(header)
	reserveErr := w.reserve(len(header) + size)
	if err := errors.Join(headerErr, reserveErr); err != nil {
		return err
	}
	if err := w.file.Chmod(readOnly); err != nil { // some file systems allow a mode only on creation
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}

	return nil
}

// checksumStep is the number of bytes read at a time. They should fit in the CPU cache.
const checksumStep = 256 << 10

var (
	checksumBuffers = sync.Pool{New: func() any { return new([checksumStep]byte) }}
	pipeReaders     = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, blockSize) }}
)

func (w *fileWriter) writeThroughPipe(v values.FileWriter, mayCompress bool) error {
	readEnd, writeEnd, err := os.Pipe()
	if err != nil {
		return err
	}
	defer func() { // no data can be lost
		_ = readEnd.Close()
		_ = writeEnd.Close()
	}()

	path, err := pipePath(writeEnd)
	if err != nil {
		return err
	}

	var hostErr error
	var host sync.WaitGroup
	host.Go(func() {
		_, hostErr = v.WriteFile(path)
		if hostErr != nil {
			// Do not wait for EOF, because a forked process may keep the pipe open.
			_ = readEnd.Close()
		}
		_ = writeEnd.Close()
	})

	stream := pipeReaders.Get().(*bufio.Reader)
	defer pipeReaders.Put(stream)

	counted := &io.LimitedReader{R: readEnd, N: math.MaxInt64} // N tells how much has been read
	stream.Reset(counted)

	header, parts, err := readHeader(stream)
	if err == nil {
		size := len(header)
		for i := range parts {
			parts[i].stream = stream
			size += paddedSize(parts[i].size)
		}

		err = w.write(parts, mayCompress)

		// After a failure, read the rest so that the program host neither blocks nor gets SIGPIPE.
		consumed := math.MaxInt64 - counted.N
		_, _ = io.CopyN(io.Discard, readEnd, int64(size)-consumed)
	}

	_ = readEnd.Close()
	host.Wait()
	if hostErr != nil {
		return hostErr
	}
	return err
}

// readHeader reads the header that a program host has written, and returns it with the
// sizes of the parts.
func readHeader(r io.Reader) (header []byte, parts []part, err error) {
	header = make([]byte, fixedSize)
	if _, err := io.ReadFull(r, header); err != nil {
		return nil, nil, fmt.Errorf("read the header that the program wrote: %w", err)
	}

	n := int(binary.LittleEndian.Uint32(header[8:]))
	if n < 1 || n > maxParts {
		return nil, nil, fmt.Errorf("program wrote %d parts, expected 1 to %d", n, maxParts)
	}

	entries, err := bounded.ReadFull(r, int64(n)*entrySize)
	if err != nil {
		return nil, nil, fmt.Errorf("read the header that the program wrote: %w", err)
	}
	header = append(header, entries...)

	parts = make([]part, n)
	for i := range parts {
		entry := header[fixedSize+i*entrySize:]
		parts[i].size = int(binary.LittleEndian.Uint64(entry[8:]) & math.MaxInt)
	}
	return header, parts, nil
}
