package wire

import (
	"encoding/binary"
	"errors"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// Large frames are not sent through the socket between gdask processes of the same user
// on the same host. Instead, the sender copies each frame to shared memory, unless it is
// already there, and attaches the file descriptor to the message. The frame is replaced
// by its location in the file.
const (
	// locationFlag is set in the length of a frame that was replaced by its location.
	locationFlag = 1 << 63

	// locationSize is the size of a location: the frame's offset in its file and its
	// length, 8 bytes each. Each shared frame has its own descriptor, sent in frame
	// order.
	locationSize = 16

	// MinShared is the minimum size in bytes of a shared frame. Smaller frames are faster
	// to send through the socket.
	MinShared = 256 << 10

	// sharingCooldown is how long sharing is suspended after descriptors were lost.
	sharingCooldown = time.Minute
)

// ErrFilesLost is returned for a message whose large values did not arrive and must be
// resent.
//
// A connection that uses Dask's handshake is closed after this error, and the next
// connection sends large values without shared memory. A plain connection remains usable;
// call [Conn.PauseSharing] before resending the values.
var ErrFilesLost = errors.New("failed to receive a large value: this process has too many open files; " +
	"close some files or raise the limit (ulimit -n)")

// lastLostFiles is the time when descriptors from a peer were last lost, in Unix nanoseconds.
var lastLostFiles atomic.Int64

// canReceiveFiles reports whether peers may send file descriptors.
func canReceiveFiles() bool {
	lostAt := time.Unix(0, lastLostFiles.Load())
	return time.Since(lostAt) > sharingCooldown
}

// receivesShared is set by ReceiveIntoSharedMemory.
var receivesShared atomic.Bool

// ReceiveIntoSharedMemory makes this process read all frames of at least [MinShared] bytes
// into shared memory, and not only the largest. That saves a copy if it passes most of them on
// to a local process.
func ReceiveIntoSharedMemory() { receivesShared.Store(true) }

// sharedWriter places a message's frames in shared memory.
type sharedWriter struct {
	socket      *fileSocket // nil if the peer cannot read shared memory
	files       []int
	copies      map[frameID][]byte // of the message's frames; tasks that share an argument repeat one
	pausedUntil atomic.Int64       // Unix nanoseconds; set when the peer ran out of descriptors
}

// frameID identifies the memory of a frame.
type frameID struct {
	start *byte
	size  int
}

func (w *sharedWriter) canShare() bool {
	return w.socket != nil && time.Now().UnixNano() > w.pausedUntil.Load()
}

// shareFrame shares a frame and returns the location to send instead. If ok is false, the
// frame itself must be sent.
func (w *sharedWriter) shareFrame(frame []byte) (place []byte, ok bool) {
	if len(frame) < MinShared || len(w.files) >= maxFiles || !w.canShare() {
		return nil, false
	}

	file, offset, err := sharedmemory.Open(frame)
	if errors.Is(err, sharedmemory.ErrUnsupported) {
		// The frame is not in shared memory yet.
		frame, err = w.copyOf(frame)
		if err == nil {
			file, offset, err = sharedmemory.Open(frame)
		}
	}
	if err != nil {
		return nil, false // fall back to the slower socket
	}

	place = binary.LittleEndian.AppendUint64(make([]byte, 0, locationSize), uint64(offset))
	place = binary.LittleEndian.AppendUint64(place, uint64(len(frame)))
	w.files = append(w.files, file)
	return place, true
}

// copyOf returns a copy of frame in shared memory, which is made once per message.
func (w *sharedWriter) copyOf(frame []byte) ([]byte, error) {
	id := frameID{start: &frame[0], size: len(frame)}
	if copied, ok := w.copies[id]; ok {
		return copied, nil
	}

	copied, err := sharedmemory.Copy(frame)
	if err != nil {
		return nil, err
	}

	if w.copies == nil {
		w.copies = map[frameID][]byte{}
	}
	w.copies[id] = copied
	return copied, nil
}

// reset closes this process's descriptors for the message. Descriptors in transit to the
// peer stay open.
func (w *sharedWriter) reset() {
	closeFiles(w.files)
	w.files = w.files[:0]
	clear(w.copies)
}

// sharedReader locates a message's frames in shared memory.
type sharedReader struct {
	socket *fileSocket // nil if the peer does not share frames
	frames []int       // indexes of the shared frames
}

var errBadLocation = errors.New("wire: message refers to a range outside its shared memory")

// resolveLocations replaces each location with the frame it refers to. If the error is
// ErrFilesLost, those frames are nil.
func (r *sharedReader) resolveLocations(frames [][]byte, limits Limits) error {
	if len(r.frames) == 0 {
		return nil
	}

	files, err := r.socket.take(len(r.frames))
	if err != nil {
		for _, i := range r.frames {
			frames[i] = nil
		}
		return err
	}

	sum := uint64(0)
	for n, i := range r.frames {
		memory, mapErr := sharedmemory.Map(files[n])
		if mapErr != nil {
			closeFiles(files[n+1:])
			return mapErr
		}

		offset := binary.LittleEndian.Uint64(frames[i])
		length := binary.LittleEndian.Uint64(frames[i][8:])
		sum += length

		switch {
		case offset > uint64(len(memory)) || length > uint64(len(memory))-offset:
			err = errBadLocation
		case length > uint64(limits.MaxFrameBytes) || sum > uint64(limits.MaxBytes):
			err = &LimitError{What: "bytes", Value: sum, Limit: uint64(min(limits.MaxFrameBytes, limits.MaxBytes))}
		default:
			frames[i] = memory[offset:][:length:length]
		}
	}

	return err
}
