package websocket

import (
	"bytes"
	"errors"
	"io"
	"sync"

	"github.com/gobwas/ws"
)

const (
	// readBuffer is the size of the per-connection buffer for reading headers. Larger
	// payloads bypass it.
	readBuffer = 4 << 10

	// writeBuffer is the size of the buffers used to join header and payload and to apply
	// the mask.
	writeBuffer = 256 << 10
)

// frameReader reads the payload of data frames and handles any control frames between them.
type frameReader struct {
	src       io.Reader
	state     ws.State // client or server side, and fragmentation state
	onControl func(ws.OpCode, []byte)

	buf     []byte // buf[r:w] holds unconsumed data
	r, w    int
	header  ws.Header // header of the current frame
	left    int64     // unread payload bytes in the current frame
	offset  int       // mask offset of the next byte
	parser  bytes.Reader
	scratch [ws.MaxHeaderSize]byte
}

// nextFrame advances to the payload of the next data frame. It can be retried after a timeout.
func (f *frameReader) nextFrame() error {
	for {
		h, err := f.readHeader()
		if err != nil {
			return err
		}

		if !h.OpCode.IsControl() {
			f.header = h
			f.left = h.Length
			f.offset = 0
			f.state = f.state.Clear(ws.StateFragmented)
			if !h.Fin {
				f.state = f.state.Set(ws.StateFragmented)
			}
			return nil
		}

		payload := f.buf[f.r : f.r+int(h.Length)]
		f.r += len(payload)
		if h.Masked {
			ws.Cipher(payload, h.Mask, 0)
		}

		if h.OpCode == ws.OpClose {
			f.src = closedReader{}
			return io.EOF
		}
		f.onControl(h.OpCode, payload)
	}
}

// readHeader reads a frame header. For a control frame, it also buffers the payload.
func (f *frameReader) readHeader() (ws.Header, error) {
	for {
		f.parser.Reset(f.buf[f.r:f.w])

		h, err := ws.ReadHeaderBuffer(&f.parser, f.scratch[:])
		switch {
		case err == nil:
			if err := ws.CheckHeader(h, f.state); err != nil {
				return h, err
			}
			if !h.OpCode.IsControl() || int64(f.parser.Len()) >= h.Length {
				f.r = f.w - f.parser.Len()
				return h, nil
			}
		case !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF):
			return h, err
		}

		if err := f.fill(); err != nil {
			if f.w > f.r && errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return h, err
		}
	}
}

// fill reads more data into the buffer, which is large enough for any header or control frame.
func (f *frameReader) fill() error {
	if f.r > 0 {
		f.w = copy(f.buf, f.buf[f.r:f.w])
		f.r = 0
	}

	n, err := f.src.Read(f.buf[f.w:])
	f.w += n
	if n > 0 {
		return nil // any error recurs on the next read
	}
	return err
}

// readPayload reads up to len(p) bytes of the current frame's payload.
func (f *frameReader) readPayload(p []byte) (n int, err error) {
	p = p[:min(int64(len(p)), f.left)]
	if f.r == f.w && len(p) < len(f.buf) {
		if err := f.fill(); err != nil {
			return 0, f.cut(err)
		}
	}

	if f.r < f.w {
		n = copy(p, f.buf[f.r:f.w])
		f.r += n
	} else {
		n, err = f.src.Read(p)
		if n > 0 {
			err = nil // any error recurs on the next read
		}
	}

	if f.header.Masked {
		ws.Cipher(p[:n], f.header.Mask, f.offset)
	}

	f.left -= int64(n)
	f.offset = (f.offset + n) % len(f.header.Mask)
	return n, f.cut(err)
}

// cut converts an EOF in the middle of a frame to io.ErrUnexpectedEOF.
func (f *frameReader) cut(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// closedReader replaces the source after the peer sends a close frame.
type closedReader struct{}

func (closedReader) Read([]byte) (int, error) { return 0, io.EOF }

// frameWriter writes frames. As with any net.Conn, writing can resume after a timeout:
// the next write supplies the rest of the current frame's payload.
type frameWriter struct {
	dst   io.Writer
	masks bool // true on the client side

	mu     sync.Mutex // held during a write
	head   []byte     // pending bytes to send before any more payload
	left   int64      // payload bytes still needed for the current frame
	mask   [4]byte
	offset int // mask offset of the next byte
}

var buffers = sync.Pool{New: func() any {
	b := make([]byte, 0, writeBuffer)
	return &b
}}

// begin starts a frame.
func (w *frameWriter) begin(op ws.OpCode, length int) {
	h := ws.Header{Fin: true, OpCode: op, Length: int64(length), Masked: w.masks}
	if w.masks {
		h.Mask = ws.NewMask()
	}

	w.left = h.Length
	w.mask = h.Mask
	w.offset = 0
	_ = ws.WriteHeader((*appender)(&w.head), h) // an appender never fails
}

// add queues a complete frame, to be sent by flush or ahead of the next payload.
func (w *frameWriter) add(op ws.OpCode, payload []byte) {
	w.begin(op, len(payload))
	start := len(w.head)
	w.head = append(w.head, payload...)
	if w.masks {
		ws.Cipher(w.head[start:], w.mask, 0)
	}
	w.left = 0
}

// flush sends the queued frames.
func (w *frameWriter) flush() error {
	if len(w.head) == 0 {
		return nil
	}

	n, err := w.dst.Write(w.head)
	w.dropHead(n)
	return err
}

func (w *frameWriter) dropHead(n int) {
	remaining := copy(w.head, w.head[n:])
	w.head = w.head[:remaining]
}

// writePayload sends as much of p as belongs to the current frame.
func (w *frameWriter) writePayload(p []byte) (n int, err error) {
	p = p[:min(int64(len(p)), w.left)]
	for n < len(p) && err == nil {
		var sent int
		if w.masks || len(w.head) > 0 {
			sent, err = w.writeJoined(p[n:])
		} else {
			sent, err = w.dst.Write(p[n:])
		}

		n += sent
		w.left -= int64(sent)
	}
	return n, err
}

// writeJoined sends head and a prefix of p in a single write, and returns how many bytes
// of p were sent.
func (w *frameWriter) writeJoined(p []byte) (int, error) {
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)

	b := (*buffer)[:0]
	b = append(b, w.head...)
	headLen := len(b)

	free := max(writeBuffer-headLen, 0)
	b = append(b, p[:min(len(p), free)]...)
	if w.masks {
		ws.Cipher(b[headLen:], w.mask, w.offset)
	}

	n, err := w.dst.Write(b)
	w.dropHead(min(n, headLen))
	n = max(n-headLen, 0)
	w.offset = (w.offset + n) % len(w.mask)
	return n, err
}

// appender is a writer that appends to a slice.
type appender []byte

func (a *appender) Write(p []byte) (int, error) {
	*a = append(*a, p...)
	return len(p), nil
}
