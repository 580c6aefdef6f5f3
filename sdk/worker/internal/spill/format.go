package spill

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// A spill file consists of a header followed by the parts of one value: its msgpack data
// and then its frames. The header starts with the magic bytes, the part count and a
// checksum of the rest of the file. One entry per part follows, giving its codec, stored
// size and uncompressed size. Parts are aligned to 8 bytes so that numeric arrays can be
// used without copying.
const (
	magic     = "gdaskv1\n"
	fixedSize = 16 // header size, excluding entries
	entrySize = 24
	alignment = 8
	codecNone = 0
	codecS2   = 1 // see compressBlock
	maxParts  = 1 << 24
	readOnly  = 0o400 // the mode of a complete file, because it may be mapped
)

var padding [alignment]byte

func paddedSize(n int) int { return (n + alignment - 1) / alignment * alignment }

func checksumTable() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// A part is a part of a value that is being written.
type part struct {
	size   int
	data   []byte
	stream *bufio.Reader // replaces data if it is not nil; buffers at least blockSize bytes
}

// head returns as much of the part as is in memory, without consuming it.
func (p part) head() ([]byte, error) {
	if p.stream == nil {
		return p.data, nil
	}
	return p.stream.Peek(min(p.size, blockSize))
}

// eachBlock calls f with consecutive blocks, which are small enough to stay in the CPU
// cache between checksum and write.
func (p part) eachBlock(f func(block []byte) error) error {
	for offset := 0; offset < p.size; offset += blockSize {
		n := min(p.size-offset, blockSize)
		if p.stream == nil {
			if err := f(p.data[offset : offset+n]); err != nil {
				return err
			}
			continue
		}

		block, err := p.stream.Peek(n)
		if err != nil {
			return err
		}
		if err := f(block); err != nil {
			return err
		}
		_, _ = p.stream.Discard(n) // cannot fail after Peek
	}

	if p.stream == nil {
		return nil
	}

	_, err := p.stream.Discard(paddedSize(p.size) - p.size)
	return err
}

// fileWriter writes a spill file incrementally, because memory is low when values are spilled.
type fileWriter struct {
	store    *store
	path     string
	file     *os.File
	sum      uint32 // checksum of the parts written so far
	size     int64  // bytes reserved; the file size once complete
	mappable bool   // the file has large uncompressed frames

	compressing, writing time.Duration
}

func (w *fileWriter) write(parts []part, mayCompress bool) (err error) {
	if slices.ContainsFunc(parts, func(p part) bool { return p.size >= minMeasured }) {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()

		// Subtract the time spent waiting for a CPU, so that a busy machine does not look like a slow disk.
		before := cpuWaitTime()
		defer func() {
			waited := cpuWaitTime() - before
			w.writing = max(0, w.writing-waited)
		}()
	}

	header := make([]byte, fixedSize+len(parts)*entrySize)
	if err := w.reserve(len(header)); err != nil {
		return err
	}

	w.file, err = os.OpenFile(w.path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, readOnly)
	if err != nil {
		return err
	}
	if _, err := w.file.Seek(int64(len(header)), io.SeekStart); err != nil {
		return err
	}

	for i, p := range parts {
		head, err := p.head()
		if err != nil {
			return err
		}

		compressed := mayCompress && w.store.shouldCompress(head)
		w.mappable = w.mappable || (i > 0 && p.size >= wire.MinShared && !compressed)
		if err := w.writePart(header[fixedSize+i*entrySize:], p, compressed); err != nil {
			return err
		}
	}

	return w.writeHeader(header)
}

// writeHeader completes a header that has its entries, and writes it.
func (w *fileWriter) writeHeader(header []byte) error {
	entries := header[fixedSize:]
	sum := crc32.Update(w.sum, checksumTable(), entries)

	copy(header, magic)
	binary.LittleEndian.PutUint32(header[8:], uint32(len(entries)/entrySize))
	binary.LittleEndian.PutUint32(header[12:], sum)

	_, err := w.file.WriteAt(header, 0)
	return err
}

func (w *fileWriter) reserve(n int) error {
	if err := w.store.reserve(w.size, int64(n)); err != nil {
		return err
	}
	w.size += int64(n)
	return nil
}

// writePart writes a part and fills in its header entry.
func (w *fileWriter) writePart(entry []byte, p part, compressed bool) (err error) {
	codec := uint64(codecNone)
	size := p.size
	if compressed {
		codec = codecS2
		size, err = w.writeCompressed(p)
	} else {
		if err := w.reserve(paddedSize(size)); err != nil {
			return err
		}
		err = p.eachBlock(w.append)
	}
	if err != nil {
		return err
	}

	binary.LittleEndian.PutUint64(entry, codec)
	binary.LittleEndian.PutUint64(entry[8:], uint64(size))
	binary.LittleEndian.PutUint64(entry[16:], uint64(p.size))
	return w.append(padding[:paddedSize(size)-size])
}

// writeCompressed writes a part and returns its stored size. It also reserves the padding.
func (w *fileWriter) writeCompressed(p part) (size int, err error) {
	var buffer []byte
	var took time.Duration
	err = p.eachBlock(func(block []byte) error {
		start := time.Now()
		buffer = compressBlock(buffer, block)
		took += time.Since(start)

		size += len(buffer)
		if err := w.reserve(len(buffer)); err != nil {
			return err
		}
		return w.append(buffer)
	})

	w.compressing += took
	w.store.meter.add(compress, int64(p.size), took)
	if err != nil {
		return 0, err
	}

	err = w.reserve(paddedSize(size) - size)
	return size, err
}

func (w *fileWriter) append(b []byte) error {
	if len(b) == 0 {
		return nil
	}

	w.sum = crc32.Update(w.sum, checksumTable(), b)
	start := time.Now()
	_, err := w.file.Write(b)
	w.writing += time.Since(start)
	return err
}

// readFile reads a spill file and verifies its integrity.
func readFile(path string, size int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}

	content := make([]byte, size)
	_, readErr := io.ReadFull(f, content)
	closeErr := f.Close()
	if err := errors.Join(readErr, closeErr); err != nil {
		return content, err
	}
	return content, checkContent(content)
}

// checkContent verifies the header and checksum of a spill file's contents.
func checkContent(content []byte) error {
	return checkFile(bytes.NewReader(content), int64(len(content)))
}

// checkFile is like checkContent but reads the file from r.
func checkFile(r io.Reader, size int64) error {
	var start [fixedSize]byte
	if _, err := io.ReadFull(r, start[:]); err != nil || string(start[:8]) != magic {
		return errors.Join(errors.New("not a spill file"), err)
	}

	n := int64(binary.LittleEndian.Uint32(start[8:]))
	if n*entrySize > size-fixedSize {
		return fmt.Errorf("invalid header: %d parts in %d bytes", n, size)
	}

	entries := make([]byte, n*entrySize)
	if _, err := io.ReadFull(r, entries); err != nil {
		return err
	}

	// The checksum covers the parts first, and then the entries.
	sum := crc32.New(checksumTable())
	if _, err := io.Copy(sum, r); err != nil {
		return err
	}
	got := crc32.Update(sum.Sum32(), checksumTable(), entries)
	want := binary.LittleEndian.Uint32(start[12:])
	if got != want {
		return errors.New("checksum mismatch: file was modified or corrupted")
	}
	return nil
}

// unpack returns the value stored in a file's contents.
func (s *store) unpack(content []byte) (data wire.Opaque, err error) {
	n := binary.LittleEndian.Uint32(content[8:])
	if n < 1 || n > maxParts || int64(n)*entrySize > int64(len(content)-fixedSize) {
		return data, fmt.Errorf("invalid header: %d parts in %d bytes", n, len(content))
	}

	entries := content[fixedSize:]
	rest := content[fixedSize+int(n)*entrySize:]
	parts := make([][]byte, n)
	for i := range parts {
		parts[i], rest, err = s.unpackPart(entries[i*entrySize:], rest)
		if err != nil {
			return data, fmt.Errorf("part %d: %w", i, err)
		}
	}

	data.Raw = parts[0]
	if n > 1 {
		data.Frames = parts[1:]
	}
	return data, nil
}

// unpackPart returns the part described by entry and the remaining content.
func (s *store) unpackPart(entry, content []byte) (part, rest []byte, err error) {
	codec := binary.LittleEndian.Uint64(entry)
	packedSize := binary.LittleEndian.Uint64(entry[8:])
	size := binary.LittleEndian.Uint64(entry[16:])

	if packedSize > math.MaxInt32*1024 || paddedSize(int(packedSize)) > len(content) {
		return nil, nil, fmt.Errorf("truncated: need %d bytes, have %d", packedSize, len(content))
	}

	rest = content[paddedSize(int(packedSize)):]
	part = content[:packedSize:packedSize]
	if codec == codecNone {
		return part, rest, nil
	}

	start := time.Now()
	part, err = decompressPart(part, size)
	s.meter.add(decompress, int64(len(part)), time.Since(start))
	return part, rest, err
}
