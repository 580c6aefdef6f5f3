package wire

import (
	"errors"
	"fmt"

	"github.com/tinylib/msgp/msgp"
)

// Incoming is the result of one Recv. Exactly one of Msgs (a request or a stream batch)
// and Raw (a reply or a bare value such as "OK") is set.
type Incoming struct {
	Msgs  []Msg  // decoded messages; an unknown op is an *UnknownMsg
	Batch bool   // whether Msgs arrived as a list
	Raw   Opaque // a non-message value, such as a string or a map without an op

	// Request fields of Msgs[0], if it is not part of a batch:
	Reply bool // the peer expects a response (default true)
	Close bool // close the connection after responding
}

// Recv reads one message or batch. It returns io.EOF if the connection was closed cleanly.
func (c *Conn) Recv() (Incoming, error) {
	if c.values != nil {
		v, err := c.values.RecvValue()
		if err != nil {
			return Incoming{}, asEOF(err)
		}
		return incomingValue(v), nil
	}

	b, err := c.next()
	if err != nil {
		return Incoming{}, asEOF(err)
	}
	defer c.reader.release()

	return c.decoder.incoming(b)
}

// next reads one message and checks that it is a single value. If the error is
// ErrFilesLost, the large frames are missing.
func (c *Conn) next() ([]byte, error) {
	frames, reused, err := c.reader.next()
	if err != nil && !errors.Is(err, ErrFilesLost) {
		return nil, err
	}
	if err := checkValue(frames[0], c.reader.limits.MaxDepth); err != nil {
		return nil, err
	}

	c.decoder.startMessage(frames, reused)
	return frames[0], err
}

func incomingValue(v any) Incoming {
	switch v := v.(type) {
	case []Msg:
		for i, m := range v {
			v[i] = decodeKnown(m)
		}
		return Incoming{Msgs: v, Batch: true}
	case Msg:
		return Incoming{Msgs: []Msg{decodeKnown(v)}, Reply: wantsReply(v)}
	case reply:
		return Incoming{Raw: refOpaque(v.value)}
	default:
		return Incoming{Raw: Opaque{Ref: v}}
	}
}

// decodeKnown converts an UnknownMsg to its operation's Go struct, if there is one.
func decodeKnown(m Msg) Msg {
	u, ok := m.(*UnknownMsg)
	if !ok {
		return m
	}

	typed := newMsg([]byte(u.Name))
	if typed == nil {
		return m
	}
	if err := DecodeBody(u.Map, typed); err != nil {
		return m
	}
	return typed
}

// wantsReply reports whether the sender of a request expects a response.
func wantsReply(m Msg) bool {
	switch m := m.(type) {
	case *RegisterClient:
		return m.Reply
	case *RegisterWorker:
		return m.Reply
	}
	return true
}

func refOpaque(v any) Opaque {
	if o, ok := v.(Opaque); ok {
		return o
	}
	return Opaque{Ref: v}
}

func (d *decoder) incoming(b []byte) (Incoming, error) {
	switch msgp.NextType(b) {
	case msgp.ArrayType:
		return d.batch(b)
	case msgp.MapType:
		return d.single(b)
	default:
		return d.raw(b)
	}
}

func (d *decoder) raw(b []byte) (Incoming, error) {
	o := Opaque{Raw: b}
	d.detach(&o)
	return Incoming{Raw: o}, d.err
}

func (d *decoder) single(b []byte) (Incoming, error) {
	h, err := readHead(b)
	if err != nil {
		return Incoming{}, fmt.Errorf("wire: message: %w", err)
	}
	if h.op == nil {
		return d.raw(b)
	}

	m, _, err := d.decodeMsg(b, h.op)
	if err != nil {
		return Incoming{}, err
	}
	return Incoming{Msgs: []Msg{m}, Reply: h.reply, Close: h.close}, nil
}

// batch decodes a stream's list of messages. Bare values between the messages (Dask sends
// "OK") are skipped. A list with no messages is returned as a raw value.
func (d *decoder) batch(b []byte) (Incoming, error) {
	n, rest, err := msgp.ReadArrayHeaderBytes(b)
	if err != nil {
		return Incoming{}, fmt.Errorf("wire: batch: %w", err)
	}

	in := Incoming{Batch: true, Msgs: make([]Msg, 0, min(int(n), len(rest)/3+1))}
	for range n {
		op := opOf(rest)
		if op == nil {
			if rest, err = skip(rest); err != nil {
				return Incoming{}, fmt.Errorf("wire: batch: %w", err)
			}
			continue
		}

		var m Msg
		if m, rest, err = d.decodeMsg(rest, op); err != nil {
			return Incoming{}, err
		}
		in.Msgs = append(in.Msgs, m)
	}

	if len(in.Msgs) == 0 {
		return d.raw(b)
	}

	return in, nil
}

// RecvValue reads one message into v. It is intended for protocols with a single message
// type, which need no op. It returns io.EOF if the connection was closed cleanly. If the
// error is [ErrFilesLost], v is complete except for its large values, and the connection
// remains usable.
func (c *Conn) RecvValue(v Body) error {
	b, readErr := c.next()
	if readErr != nil && !errors.Is(readErr, ErrFilesLost) {
		return asEOF(readErr)
	}
	defer c.reader.release()

	if _, err := c.decoder.decode(b, v); err != nil {
		return fmt.Errorf("wire: decode %T: %w", v, err)
	}
	return readErr
}

// DecodeFrames decodes a message or value from comm protocol frames that were received by
// other means than a Conn. It is the inverse of [EncodeFrames] and [EncodeAnswer]. The
// result aliases the frames.
func DecodeFrames(frames [][]byte) (Opaque, error) {
	d, err := decoderOf(frames)
	if err != nil {
		return Opaque{}, err
	}
	in, err := d.raw(frames[0])
	return in.Raw, err
}

// DecodeAnswer is like DecodeFrames, for the response to a request. A failure response is
// returned as a *RemoteError, with op and address used in its message.
func DecodeAnswer(frames [][]byte, op, address string) (Opaque, error) {
	d, err := decoderOf(frames)
	if err != nil {
		return Opaque{}, err
	}

	if isFailure(frames[0]) {
		return Opaque{}, d.failure(frames[0], op, address)
	}

	in, err := d.raw(frames[0])
	return in.Raw, err
}

func decoderOf(frames [][]byte) (*decoder, error) {
	if len(frames) == 0 {
		return nil, errors.New("wire: message has no frames")
	}
	if err := checkValue(frames[0], defaultMaxDepth); err != nil {
		return nil, err
	}

	d := newDecoder()
	d.startMessage(frames, false)
	return d, nil
}
