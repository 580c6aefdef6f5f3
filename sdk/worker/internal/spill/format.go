package spill

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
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
	codecS2   = 1 // see compressPart
	maxParts  = 1 << 24
)

var padding [alignment]byte

func paddedSize(n int) int { return (n + alignment - 1) / alignment * alignment }

func checksumTable() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// fileWriter writes a spill file incrementally, because memory is low when values are spilled.
type fileWriter struct {
	store       *store
	file        *os.File
	header      []byte
	sum         uint32 // checksum of the parts written so far
	size        int64  // bytes reserved; the file size once complete
	mappable    bool   // the file has large uncompressed frames
	compressing time.Duration
}

func (w *fileWriter) write(path string, data wire.Opaque) (err error) {
	parts := append([][]byte{data.Raw}, data.Frames...)
	w.header = make([]byte, fixedSize+len(parts)*entrySize)
	compressed, known := make([]bool, len(parts)), len(w.header)
	for i, p := range parts {
		if compressed[i] = w.store.compress && isCompressible(p); !compressed[i] {
			known += paddedSize(len(p))
			w.mappable = w.mappable || i > 0 && len(p) >= wire.MinShared
		}
	}
	if err := w.reserve(known); err != nil {
		return err
	}
	if w.file, err = os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o400); err != nil { // read-only, because it may be mapped
		return err
	}
	_, err = w.file.Write(w.header) // placeholder, rewritten below
	for i, p := range parts {
		if err == nil {
			err = w.writePart(w.header[fixedSize+i*entrySize:], p, compressed[i])
		}
	}
	copy(w.header, magic)
	binary.LittleEndian.PutUint32(w.header[8:], uint32(len(parts)))
	binary.LittleEndian.PutUint32(w.header[12:], crc32.Update(w.sum, checksumTable(), w.header[fixedSize:]))
	if err == nil {
		_, err = w.file.WriteAt(w.header, 0)
	}
	return errors.Join(err, w.file.Close())
}

func (w *fileWriter) reserve(n int) error {
	err := w.store.reserve(w.size, int64(n))
	if err == nil {
		w.size += int64(n)
	}
	return err
}

// writePart writes a part and fills in its header entry.
func (w *fileWriter) writePart(entry, part []byte, compressed bool) (err error) {
	codec, size := uint64(codecNone), len(part)
	if compressed {
		codec, size = codecS2, 0
		start, writing := time.Now(), time.Duration(0)
		err = compressPart(part, func(block []byte) error {
			began := time.Now()
			defer func() { writing += time.Since(began) }()
			size += len(block)
			return errors.Join(w.reserve(len(block)), w.append(block))
		})
		took := time.Since(start) - writing
		w.compressing += took
		w.store.meter.add(compress, int64(len(part)), took)
		if err == nil {
			err = w.reserve(paddedSize(size) - size)
		}
	} else {
		err = w.append(part)
	}
	binary.LittleEndian.PutUint64(entry, codec)
	binary.LittleEndian.PutUint64(entry[8:], uint64(size))
	binary.LittleEndian.PutUint64(entry[16:], uint64(len(part)))
	if err != nil {
		return err
	}
	return w.append(padding[:paddedSize(size)-size])
}

func (w *fileWriter) append(b []byte) error {
	for step := range slices.Chunk(b, blockSize) { // keep each chunk in the CPU cache between checksum and write
		w.sum = crc32.Update(w.sum, checksumTable(), step)
		if _, err := w.file.Write(step); err != nil {
			return err
		}
	}
	return nil
}

// readFile reads a spill file and verifies its integrity.
func readFile(path string, size int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	content := make([]byte, size)
	_, err = io.ReadFull(f, content)
	if err = errors.Join(err, f.Close()); err == nil {
		err = checkContent(content)
	}
	return content, err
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
	entries, sum := make([]byte, n*entrySize), crc32.New(checksumTable())
	_, err := io.ReadFull(r, entries)
	if err == nil {
		_, err = io.Copy(sum, r)
	}
	if err != nil {
		return err
	}
	if crc32.Update(sum.Sum32(), checksumTable(), entries) != binary.LittleEndian.Uint32(start[12:]) {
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
	entries, rest := content[fixedSize:], content[fixedSize+int(n)*entrySize:]
	parts := make([][]byte, n)
	for i := range parts {
		if parts[i], rest, err = s.unpackPart(entries[i*entrySize:], rest); err != nil {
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
	codec, packedSize := binary.LittleEndian.Uint64(entry), binary.LittleEndian.Uint64(entry[8:])
	size := binary.LittleEndian.Uint64(entry[16:])
	if packedSize > math.MaxInt32*1024 || paddedSize(int(packedSize)) > len(content) {
		return nil, nil, fmt.Errorf("truncated: need %d bytes, have %d", packedSize, len(content))
	}
	rest, part = content[paddedSize(int(packedSize)):], content[:packedSize:packedSize]
	if codec == codecNone {
		return part, rest, nil
	}
	start := time.Now()
	part, err = decompressPart(part, size)
	s.meter.add(decompress, int64(len(part)), time.Since(start))
	return part, rest, err
}
