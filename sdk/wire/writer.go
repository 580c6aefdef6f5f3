package wire

import (
	"encoding/binary"
	"io"
	"math"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tinylib/msgp/msgp"
)

const (
	// splitBytes is the size at which an out-of-band frame ends the leading region, so
	// that Python reads the frame into a separate buffer.
	splitBytes = 64 << 10

	// joinBytes is the size below which an out-of-band frame is copied into the main
	// buffer, which is cheaper than an extra entry in a vectored write.
	joinBytes = 8 << 10

	// writeStep is the number of bytes written per deadline, so that a slow peer is not
	// mistaken for an unresponsive one.
	writeStep = 16 << 20

	// maxRetainedBuffer is the largest write buffer that is reused, so that one large message
	// does not pin its memory.
	maxRetainedBuffer = 1 << 20
)

// frameWriter assembles a message. Frame 0 and small frames share one buffer; large
// frames are not copied.
type frameWriter struct {
	out       []byte
	frames    [][]byte // the message's out-of-band frames
	cuts      []int    // offset in out at which each element of large is inserted
	large     [][]byte // uncopied data: large values in frame 0, then large frames
	inFirst   int      // number of elements of large that belong to frame 0
	firstEnd  int      // end of frame 0 in out
	iov       [][]byte
	bufs      net.Buffers
	peer      reader
	notes     bool          // the peer reads or forwards notes
	limits    Limits        // the peer's read limits
	small     int           // bytes of values in frame 0
	framed    bool          // some values have their msgpack in frames
	err       error         // set if a value cannot be converted for the peer
	addFrames func(*Opaque) // w.addValue, cached to avoid an allocation
	shared    sharedWriter
	socket    io.Writer // the connection, with raw system calls if possible

	deadline time.Time
}

func newFrameWriter() *frameWriter {
	w := &frameWriter{peer: readsNumbers, limits: Limits{}.withDefaults()}
	w.addFrames = w.addValue
	return w
}

// collect adds the frames of a message or value that is about to be encoded.
func (w *frameWriter) collect(v any) {
	switch v := v.(type) {
	case *UnknownMsg:
		w.addTopLevelValue(&v.Map)
	case *opaqueReply:
		w.addTopLevelValue(&v.o)
	case Carrier:
		v.EachOpaque(w.addFrames)
	}
}

// sent must be called once v has been encoded. It unmarks the values whose msgpack collect
// moved to frames, so that v can be sent on another connection.
func (w *frameWriter) sent(v any) {
	if !w.framed {
		return
	}
	if c, ok := v.(Carrier); ok {
		c.EachOpaque(unframe)
	}
}

// begin returns the buffer to append frame 0 to. All frames must already have been collected.
func (w *frameWriter) begin() []byte {
	n := w.headBytes()
	w.out = slices.Grow(w.out[:0], n+512)[:n]
	return w.out
}

func (w *frameWriter) headBytes() int { return 16 + 8*(1+len(w.frames)) }

// appendData appends r to frame 0 like r.MarshalMsg, but without copying large values.
func (w *frameWriter) appendData(b []byte, r *GetDataReply) ([]byte, error) {
	size := 64
	for i := range r.Data {
		size += len(r.Data[i].Key) + 8
		if n := len(r.Data[i].Value.Raw); n < joinBytes {
			size += n
		}
	}

	b = slices.Grow(b, size)
	if r.Checksum {
		b = msgp.AppendBool(append(b, "\x83\xaegdask_checksum"...), true)
	} else {
		b = append(b, 0x82)
	}

	b = msgp.AppendString(append(b, "\xa6status"...), r.Status)
	b = msgp.AppendMapHeader(append(b, "\xa4data"...), uint32(len(r.Data)))

	for i := range r.Data {
		b = append(b, r.Data[i].Key...)
		v := &r.Data[i].Value
		large := v.Raw
		if p, ok := v.Ref.([]byte); ok && len(p) >= joinBytes {
			b = msgp.AppendBytesHeader(b, uint32(len(p)))
			large = p
		}

		if len(large) >= joinBytes && len(v.Frames) == 0 && v.base == 0 {
			w.addLarge(b, large)
			w.inFirst++
			continue
		}

		var err error
		if b, err = v.MarshalMsg(b); err != nil {
			return b, err
		}
	}

	return b, nil
}

// addLarge schedules p to be sent, uncopied, after b, the message so far.
func (w *frameWriter) addLarge(b, p []byte) {
	w.cuts = append(w.cuts, len(b))
	w.large = append(w.large, p)
}

// end completes the message whose frame 0 is at the end of b.
func (w *frameWriter) end(b []byte) {
	head := w.headBytes()
	w.firstEnd = len(b)

	firstBytes := len(b) - head
	for _, p := range w.large {
		firstBytes += len(p)
	}

	binary.LittleEndian.PutUint64(b[8:], uint64(1+len(w.frames)))
	binary.LittleEndian.PutUint64(b[16:], uint64(firstBytes))

	// The leading region covers frame 0 and the frames before the first large one.
	region := head - 8 + firstBytes
	inRegion := true
	for i, f := range w.frames {
		length := uint64(len(f))
		place, isShared := w.shared.shareFrame(f)
		if isShared {
			f = place
			length = uint64(len(place)) | locationFlag
		}
		binary.LittleEndian.PutUint64(b[24+8*i:], length)

		inRegion = inRegion && len(f) < splitBytes
		if inRegion {
			region += len(f)
		}

		if len(f) < joinBytes {
			b = append(b, f...)
			continue
		}
		w.addLarge(b, f)
	}

	binary.LittleEndian.PutUint64(b, uint64(region))
	w.out = b
}

// reset discards the message.
func (w *frameWriter) reset() {
	w.shared.reset()
	clear(w.frames)
	clear(w.large)
	clear(w.iov)

	w.frames = w.frames[:0]
	w.large = w.large[:0]
	w.iov = w.iov[:0]
	w.cuts = w.cuts[:0]

	w.bufs = nil
	w.inFirst = 0
	w.small = 0
	w.framed = false
	w.err = nil

	if cap(w.out) > maxRetainedBuffer {
		w.out = nil
	}
	if max(cap(w.frames), cap(w.large)) > maxBuffer {
		w.frames = nil
		w.large = nil
		w.iov = nil
		w.cuts = nil
	}
}

// messagesWritten gives the race detector a happens-before edge from writing a message to
// reading it. The runtime provides one for ordinary sockets, but not for sockets that
// pass descriptors. It only matters when both ends are in the same process.
var messagesWritten atomic.Int64

// flush writes the message. The timeout applies to each write separately.
func (w *frameWriter) flush(nc net.Conn, timeout time.Duration) error {
	messagesWritten.Add(1)
	if len(w.shared.files) > 0 {
		return w.flushShared(nc, timeout)
	}

	if len(w.large) == 0 && len(w.out) <= writeStep {
		if err := w.extendDeadline(nc, timeout); err != nil {
			return err
		}
		_, err := w.socket.Write(w.out)
		return err
	}

	w.gather(0)
	return w.flushPieces(nc, timeout)
}

// flushShared writes a message with descriptors, which are attached to its first bytes.
func (w *frameWriter) flushShared(nc net.Conn, timeout time.Duration) error {
	if err := w.extendDeadline(nc, timeout); err != nil {
		return err
	}

	const prefixBytes = 16
	n, err := w.shared.socket.write(w.out[:prefixBytes], w.shared.files)
	if n == 0 && err != nil {
		// Too many descriptors may be in flight, so retry without them. If the connection is
		// broken, the retry reports that.
		w.rebuildWithoutFiles()
		return w.flush(nc, timeout)
	}

	w.gather(n)
	return w.flushPieces(nc, timeout)
}

// rebuildWithoutFiles rebuilds the message without shared frames.
func (w *frameWriter) rebuildWithoutFiles() {
	w.shared.reset()
	clear(w.large[w.inFirst:])
	w.large = w.large[:w.inFirst]
	w.cuts = w.cuts[:w.inFirst]

	socket := w.shared.socket
	w.shared.socket = nil
	w.end(w.out[:w.firstEnd])
	w.shared.socket = socket
}

func (w *frameWriter) flushPieces(nc net.Conn, timeout time.Duration) error {
	for start := 0; start < len(w.iov); {
		end := start
		sum := 0
		for end < len(w.iov) && sum < writeStep {
			sum += len(w.iov[end])
			end++
		}

		if err := w.extendDeadline(nc, timeout); err != nil {
			return err
		}

		w.bufs = w.iov[start:end]
		if _, err := w.bufs.WriteTo(nc); err != nil {
			return err
		}
		start = end
	}

	return nil
}

// gather splits the message, starting at offset from, into ordered pieces of at most
// writeStep bytes.
func (w *frameWriter) gather(from int) {
	for i, f := range w.large {
		w.addPiece(w.out[from:w.cuts[i]])
		w.addPiece(f)
		from = w.cuts[i]
	}
	w.addPiece(w.out[from:])
}

func (w *frameWriter) addPiece(b []byte) {
	for len(b) > writeStep {
		w.iov = append(w.iov, b[:writeStep])
		b = b[writeStep:]
	}
	if len(b) > 0 {
		w.iov = append(w.iov, b)
	}
}

// extendDeadline sets the write deadline unless the current one is far enough away.
// Setting it takes longer than encoding a small message.
func (w *frameWriter) extendDeadline(nc net.Conn, timeout time.Duration) error {
	now := time.Now()
	if w.deadline.Sub(now) > timeout-timeout/8 {
		return nil
	}
	w.deadline = now.Add(timeout)
	return nc.SetWriteDeadline(w.deadline)
}

// EncodeFrames encodes m as comm protocol frames, for callers that send messages by other
// means than a Conn. Frame 0 is msgpack with placeholders for the other frames, which
// alias the frames of m's Opaque fields. m must not be in use elsewhere.
func EncodeFrames(m Msg) ([][]byte, error) {
	frames := outOfBandFrames(m)
	body, err := appendMsg(nil, m)
	frames[0] = body
	return frames, err
}

// EncodeAnswer is like EncodeFrames, for any value that [Conn.SendValue] accepts.
func EncodeAnswer(v any) ([][]byte, error) {
	if o, ok := v.(Opaque); ok {
		v = &opaqueReply{o}
	}

	frames := outOfBandFrames(v)
	body, err := AppendValue(nil, v)
	frames[0] = body
	return frames, err
}

// outOfBandFrames returns the frames of v's Opaque fields, preceded by an empty slot for
// frame 0.
func outOfBandFrames(v any) [][]byte {
	frames := [][]byte{nil}
	if c, ok := v.(Carrier); ok {
		c.EachOpaque(func(o *Opaque) {
			// Python code reads these frames, and it supports neither gdask frames nor notes.
			if needsPlain(o.Frames, readsMsgpack) || hasNotes(o.Raw) {
				if plain, err := o.plain(readsMsgpack, false, math.MaxInt64); err == nil {
					*o = plain
				}
			}

			if len(o.Frames) > 0 {
				o.base = len(frames)
				frames = append(frames, o.Frames...)
			}
		})
	}

	return frames
}
