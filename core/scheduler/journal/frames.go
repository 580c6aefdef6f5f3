package journal

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync/atomic"
)

// The format is described in core/scheduler/journal/FORMAT.md.
const (
	formatVersion = 2
	versionPrefix = "gdask journal "
	versionLine   = versionPrefix + "2\n"

	// Version 1 lacks only the fields for shared frames, so it needs no conversion.
	version1Line = versionPrefix + "1\n"

	// Versions 3 and 4 are encoded like version 2. They mark a journal of batches, whose tables earlier
	// releases would misread. Version 4 only adds fields, among them the batches' Slurm jobs.
	version3Line       = versionPrefix + "3\n"
	batchesVersion     = 4
	batchesVersionLine = versionPrefix + "4\n"

	headerSize = 29
	maxPayload = 1 << 20

	frameMore = 1 // the group continues in the next frame
	frameLast = 2

	// syncInterval limits the bytes that one sync has to write, so that a large write can
	// be told from a disk that hangs.
	syncInterval = 4 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type frameHeader struct {
	kind     byte
	length   uint32
	sequence uint64
	synced   int64 // how much of the file was synced when the frame was written
	checksum uint32
}

// position is where a frame belongs. It is part of the header's checksum, so that neither
// a stale disk block nor a journal in a task's arguments passes for a frame.
type position struct {
	file   uint64
	offset int64
}

func (p position) checksum(header []byte) uint32 {
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], p.file)
	binary.LittleEndian.PutUint64(b[8:], uint64(p.offset))
	return crc32.Update(crc32.Checksum(b[:], castagnoli), castagnoli, header[:headerSize-4])
}

func (h frameHeader) put(b []byte, at position) {
	b[0] = h.kind
	binary.LittleEndian.PutUint32(b[1:], h.length)
	binary.LittleEndian.PutUint64(b[5:], h.sequence)
	binary.LittleEndian.PutUint64(b[13:], uint64(h.synced))
	binary.LittleEndian.PutUint32(b[21:], h.checksum)
	binary.LittleEndian.PutUint32(b[25:], at.checksum(b))
}

func parseHeader(b []byte, at position) (h frameHeader, ok bool) {
	if b[0] != frameMore && b[0] != frameLast {
		return h, false
	}

	h = frameHeader{
		kind:     b[0],
		length:   binary.LittleEndian.Uint32(b[1:]),
		sequence: binary.LittleEndian.Uint64(b[5:]),
		synced:   int64(binary.LittleEndian.Uint64(b[13:])),
		checksum: binary.LittleEndian.Uint32(b[21:]),
	}
	return h, h.length <= maxPayload && binary.LittleEndian.Uint32(b[25:]) == at.checksum(b)
}

// frameWriter appends frames to a file. After an error it does nothing: in particular, a
// failed sync is not repeated, because the second one may succeed without the data.
type frameWriter struct {
	ctx      context.Context
	to       handle
	progress *atomic.Int64
	at       position
	sequence uint64
	synced   int64
	err      error
}

func (w *frameWriter) write(b []byte) {
	if w.err == nil {
		w.err = w.ctx.Err()
	}

	if w.err == nil {
		_, w.err = w.to.Write(b)
		w.at.offset += int64(len(b))
		w.progress.Add(1)
	}
}

// frame writes a frame. Its payload is b, after headerSize bytes of room, followed by rest.
func (w *frameWriter) frame(kind byte, b, rest []byte) {
	w.sequence++
	sum := crc32.Update(crc32.Checksum(b[headerSize:], castagnoli), castagnoli, rest)
	header := frameHeader{
		kind:     kind,
		length:   uint32(len(b) - headerSize + len(rest)),
		sequence: w.sequence,
		synced:   w.synced,
		checksum: sum,
	}
	header.put(b, w.at)

	w.write(b)
	if len(rest) > 0 {
		w.write(rest)
	}
	if kind == frameMore && w.at.offset-w.synced >= syncInterval {
		w.sync()
	}
}

func (w *frameWriter) sync() {
	if w.err == nil {
		w.err = w.to.Sync()
		w.synced = w.at.offset
		w.progress.Add(1)
	}
}

// errBadFrame means that a frame is cut off or fails its checks.
var errBadFrame = errors.New("the data is cut off or fails its checksum")

// frameReader reads the frames of a file.
type frameReader struct {
	ctx      context.Context
	from     io.Reader
	progress *atomic.Int64
	at       position // of the next frame
	size     int64
	sequence uint64
	header   [headerSize]byte
	buffer   []byte
}

// next returns the payload of the next frame, which is valid until the following call.
func (r *frameReader) next() (payload []byte, last bool, err error) {
	if err := r.read(r.header[:], r.at.offset); err != nil {
		return nil, false, err
	}

	h, ok := parseHeader(r.header[:], r.at)
	if !ok || h.sequence != r.sequence+1 {
		return nil, false, errBadFrame
	}
	if int(h.length) > cap(r.buffer) {
		r.buffer = make([]byte, min(2*h.length, maxPayload))
	}

	payload = r.buffer[:h.length]
	if err := r.read(payload, r.at.offset+headerSize); err != nil {
		return nil, false, err
	}
	if crc32.Checksum(payload, castagnoli) != h.checksum {
		return nil, false, errBadFrame
	}

	r.sequence++
	r.at.offset += headerSize + int64(h.length)
	r.progress.Add(1)
	return payload, h.kind == frameLast, r.ctx.Err()
}

func (r *frameReader) read(b []byte, offset int64) error {
	if offset+int64(len(b)) > r.size {
		return errBadFrame
	}

	_, err := io.ReadFull(r.from, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errBadFrame
	}
	return err
}

// wasSynced reports whether a later frame says that the bad frame at a position had been
// synced. A good frame alone does not, since a power failure can keep the end of the last
// write and lose its beginning.
func wasSynced(f io.ReaderAt, bad position, size int64) (bool, error) {
	r := bufio.NewReaderSize(io.NewSectionReader(f, bad.offset, size-bad.offset), 64<<10)
	at := bad
	for {
		b, err := r.Peek(r.Size())
		if err != nil && !errors.Is(err, io.EOF) {
			return false, err
		}
		if len(b) < headerSize {
			return false, nil
		}

		// Frame boundaries are unknown after a bad frame, so try every offset.
		for len(b) >= headerSize {
			if h, ok := parseHeader(b, at); ok && h.synced > bad.offset {
				return true, nil
			}
			b = b[1:]
			at.offset++
		}

		if _, err := r.Discard(r.Buffered() - len(b)); err != nil {
			return false, fmt.Errorf("skip to offset %d: %w", at.offset, err)
		}
	}
}
