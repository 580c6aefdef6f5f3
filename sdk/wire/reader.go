package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

const (
	// initialBufferSize and maxBuffer are the initial and maximum sizes of the read buffer,
	// which grows whenever a read fills it.
	initialBufferSize = 4 << 10
	maxBuffer         = 64 << 10

	// Frames smaller than slabFrame bytes are packed into slabs of up to slabBytes.
	slabFrame = 4 << 10
	slabBytes = 32 << 10

	// readStep limits how much memory is allocated for a frame before its bytes arrive.
	// Growing the frame later requires a copy, which reduces throughput by a third for a
	// 100 MB frame. A peer that declares more than it sends does little harm, since
	// untouched memory is never mapped.
	readStep = 256 << 20
)

// frameReader splits a connection's byte stream into messages and frames. Small messages
// are read in bulk through a buffer; large frames are read directly into their own
// memory.
//
// A message starts with 8-byte little-endian integers: the size of its leading region,
// the number of frames, and the length of each frame. The frames follow. The leading
// region starts after its size and ends on a frame boundary. Python reads the region into
// one buffer, and each later frame into a separate buffer.
type frameReader struct {
	src            io.Reader
	limits         Limits
	buf            []byte // buf[r:w] is received but not yet consumed
	r, w           int
	first          []byte // frame 0 of a multi-frame message
	lengths        []uint64
	bytes          int // sum of lengths
	frames         [][]byte
	shared         sharedReader
	onMessageStart func() // if non-nil, called at the start of each message
}

// next reads one message. The returned slice is only valid until the next call, as is
// frame 0 if reused is true; the caller owns the other frames. If the error is
// ErrFilesLost, the large frames are missing.
func (fr *frameReader) next() (frames [][]byte, reused bool, err error) {
	if fr.r == fr.w {
		fr.r = 0
		fr.w = 0
	}

	if err := fr.fill(16); err != nil {
		if fr.r == fr.w {
			return nil, false, err // between messages, so this may be a clean close
		}
		if looksLikeTLS(fr.buf[fr.r:fr.w]) {
			return nil, false, errUnexpectedTLS
		}
		return nil, false, asUnexpectedEOF(err)
	}

	if fr.onMessageStart != nil {
		fr.onMessageStart()
	}

	regionBytes := binary.LittleEndian.Uint64(fr.buf[fr.r:])
	frameCount := binary.LittleEndian.Uint64(fr.buf[fr.r+8:])
	if frameCount > uint64(fr.limits.MaxFrames) {
		// An implausible frame count often means that the peer speaks another protocol.
		if looksLikeHTTP(fr.buf[fr.r:]) {
			return nil, false, errUnexpectedHTTP
		}
		if looksLikeTLS(fr.buf[fr.r:]) {
			return nil, false, errUnexpectedTLS
		}
	}

	fr.r += 16
	if err := fr.readLengths(frameCount); err != nil {
		return nil, false, asUnexpectedEOF(err)
	}
	if err := checkRegion(regionBytes, fr.lengths); err != nil {
		return nil, false, err
	}

	fr.frames = fr.frames[:0]
	reused, err = fr.readFirst()
	if err != nil {
		return fr.frames, reused, asUnexpectedEOF(err)
	}
	if err := fr.readRest(); err != nil {
		return fr.frames, reused, asUnexpectedEOF(err)
	}

	err = fr.shared.resolveLocations(fr.frames, fr.limits)
	return fr.frames, reused, asUnexpectedEOF(err)
}

var errUnexpectedHTTP = errors.New("wire: the peer speaks HTTP; use the address that the scheduler prints as " +
	`"Scheduler at", not the dashboard address`)

// looksLikeHTTP reports whether b looks like the start of an HTTP request or response.
func looksLikeHTTP(b []byte) bool {
	return bytes.HasPrefix(b, []byte("HTTP/1.")) || bytes.HasPrefix(b, []byte("GET /"))
}

var errUnexpectedTLS = &comm.FatalError{
	Err: errors.New("wire: the peer speaks TLS; use tls:// instead of tcp:// in its address"),
}

// looksLikeTLS reports whether b looks like the start of a TLS 1.0 to 1.3 alert or handshake.
func looksLikeTLS(b []byte) bool {
	return len(b) >= 3 && (b[0] == 21 || b[0] == 22) && b[1] == 3 && b[2] <= 4
}

// release drops the references to the last message's frames.
func (fr *frameReader) release() {
	clear(fr.frames)
	fr.frames = fr.frames[:0]
	if cap(fr.frames) > maxBuffer {
		fr.frames = nil
		fr.lengths = nil
	}
}

// readLengths reads the lengths of n frames, allocating only as they arrive.
func (fr *frameReader) readLengths(n uint64) error {
	if n == 0 {
		return errors.New("wire: message has no frames")
	}
	if n > uint64(fr.limits.MaxFrames) {
		return &LimitError{What: "frames", Value: n, Limit: uint64(fr.limits.MaxFrames)}
	}

	fr.lengths = fr.lengths[:0]
	fr.shared.frames = fr.shared.frames[:0]

	sum := uint64(0)
	for n > 0 {
		count := min(n, maxBuffer/8)
		if err := fr.fill(int(8 * count)); err != nil {
			return err
		}

		for range count {
			size := binary.LittleEndian.Uint64(fr.buf[fr.r:])
			fr.r += 8

			// Any frame but the first may have been replaced by its location in shared memory.
			if size == locationFlag|locationSize && fr.shared.socket != nil && len(fr.lengths) > 0 {
				size = locationSize
				fr.shared.frames = append(fr.shared.frames, len(fr.lengths))
			}

			if err := fr.checkLength(size, &sum); err != nil {
				return err
			}
			fr.lengths = append(fr.lengths, size)
		}

		n -= count
	}

	fr.bytes = int(sum)
	return nil
}

func (fr *frameReader) checkLength(size uint64, sum *uint64) error {
	limit := uint64(fr.limits.MaxFrameBytes)
	if len(fr.lengths) == 0 {
		limit = min(limit, uint64(fr.limits.MaxHeaderBytes))
	}
	if size > limit {
		return &LimitError{What: fmt.Sprintf("bytes in frame %d", len(fr.lengths)), Value: size, Limit: limit}
	}

	*sum += size
	if *sum > uint64(fr.limits.MaxBytes) {
		return &LimitError{What: "bytes", Value: *sum, Limit: uint64(fr.limits.MaxBytes)}
	}
	return nil
}

// readFirst reads frame 0, into a reused buffer if it is small.
func (fr *frameReader) readFirst() (reused bool, err error) {
	n := fr.lengths[0]
	if n > maxBuffer {
		b, err := fr.readFrame(n)
		fr.frames = append(fr.frames, b)
		return false, err
	}

	if err := fr.fill(int(n)); err != nil {
		return false, err
	}

	b := fr.buf[fr.r : fr.r+int(n)]
	fr.r += int(n)

	if len(fr.lengths) > 1 { // reading the other frames overwrites the buffer
		fr.first = append(fr.first[:0], b...)
		b = fr.first
	}

	fr.frames = append(fr.frames, b)
	return true, nil
}

// readRest reads the out-of-band frames.
func (fr *frameReader) readRest() error {
	for i := 1; i < len(fr.lengths); {
		if fr.lengths[i] >= slabFrame {
			b, err := fr.readValueFrame(fr.lengths[i])
			if err != nil {
				return err
			}
			fr.frames = append(fr.frames, b)
			i++
			continue
		}

		// Consecutive small frames share one allocation.
		end := i
		sum := uint64(0)
		for end < len(fr.lengths) && fr.lengths[end] < slabFrame && sum < slabBytes {
			sum += fr.lengths[end]
			end++
		}

		slab := make([]byte, sum)
		if err := fr.readTo(slab); err != nil {
			return err
		}

		for ; i < end; i++ {
			n := fr.lengths[i]
			fr.frames = append(fr.frames, slab[:n:n])
			slab = slab[n:]
		}
	}

	return nil
}

// readValueFrame is like readFrame, for a frame that may be passed on to another process.
func (fr *frameReader) readValueFrame(n uint64) ([]byte, error) {
	if n < MinShared || n >= minRecycled || !receivesShared.Load() {
		return fr.readFrame(n)
	}

	buf, err := sharedmemory.AllocatePart(int(n), fr.bytes)
	if err != nil {
		return buf, err
	}
	err = fr.readTo(buf)
	return buf, err
}

// readFrame reads n bytes into a new allocation.
func (fr *frameReader) readFrame(n uint64) ([]byte, error) {
	buf, err := frameMemory(int(min(n, readStep)), fr.bytes)
	if err != nil {
		return buf, err
	}
	if err := fr.readTo(buf); err != nil {
		return buf, err
	}
	if uint64(len(buf)) == n {
		return buf, nil
	}

	// The peer has really sent readStep bytes, so allocate the size that it declared.
	whole, err := frameMemory(int(n), fr.bytes)
	if err != nil {
		return whole, err
	}
	if err := sharedmemory.Fill(whole[:len(buf)], bytes.NewReader(buf)); err != nil {
		return whole, err
	}

	err = fr.readTo(whole[len(buf):])
	return whole, err
}

// readTo fills dst with the next bytes. Large reads bypass the buffer.
func (fr *frameReader) readTo(dst []byte) error {
	n := copy(dst, fr.buf[fr.r:fr.w])
	fr.r += n
	dst = dst[n:]

	if len(dst) >= maxBuffer/4 {
		return sharedmemory.Fill(dst, fr.src)
	}
	if err := fr.fill(len(dst)); err != nil {
		return err
	}

	fr.r += copy(dst, fr.buf[fr.r:fr.w])
	return nil
}

// fill ensures that at least n bytes are buffered. n must not exceed maxBuffer.
func (fr *frameReader) fill(n int) error {
	if fr.w-fr.r >= n {
		return nil
	}

	if fr.r > 0 {
		fr.w = copy(fr.buf, fr.buf[fr.r:fr.w])
		fr.r = 0
	}
	if len(fr.buf) < n {
		fr.grow(max(n, initialBufferSize))
	}

	emptyReads := 0
	for fr.w < n {
		read, err := fr.src.Read(fr.buf[fr.w:])
		fr.w += read
		if fr.w >= n {
			break
		}
		if err != nil {
			return err
		}

		if read > 0 {
			emptyReads = 0
			continue
		}
		emptyReads++
		if emptyReads == 100 {
			return io.ErrNoProgress
		}
	}

	if fr.w == len(fr.buf) && len(fr.buf) < maxBuffer {
		fr.grow(min(4*len(fr.buf), maxBuffer))
	}

	return nil
}

func (fr *frameReader) grow(n int) {
	fr.buf = slices.Grow(fr.buf[:fr.w], n-fr.w)[:n]
}

// checkRegion verifies that the leading region ends on a frame boundary.
func checkRegion(total uint64, lengths []uint64) error {
	offset := uint64(8 + 8*len(lengths))
	if total == offset {
		return nil
	}

	for _, size := range lengths {
		offset += size
		if offset == total {
			return nil
		}
	}

	return fmt.Errorf("wire: leading region of %d bytes does not end on a frame boundary; "+
		"the peer does not speak the Dask protocol on this port", total)
}

// asUnexpectedEOF converts io.EOF to io.ErrUnexpectedEOF, for use in the middle of a message.
func asUnexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// minRecycled is the minimum size in bytes of a frame that is read into recycled memory.
// Smaller frames fit in the CPU cache and are cheap to zero.
const minRecycled = 1 << 20

// frameMemory returns n uninitialized bytes, which the caller must overwrite. Large
// frames use shared memory, which is reused without being zeroed and can be passed to
// other local processes without a copy. If a worker is out of room, the memory is backed
// by its disk. whole is the size of the entire message.
func frameMemory(n, whole int) ([]byte, error) {
	if n >= minRecycled {
		return sharedmemory.AllocatePart(n, whole)
	}
	return make([]byte, n), nil
}
