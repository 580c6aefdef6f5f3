package wire

import (
	"fmt"
	"slices"

	"github.com/tinylib/msgp/msgp"
)

// Msg is a stream message or a request, encoded as a msgpack map with an "op" field. The
// op is not a field of the Go struct; the codec reads and writes it.
//
// Sending a Msg transfers ownership to the connection: the sender must not modify it
// afterwards or send it on another connection.
type Msg interface {
	msgp.Marshaler
	msgp.Unmarshaler
	msgp.Sizer

	// Op returns the operation's name on the wire, such as "compute-task".
	Op() string
}

// Carrier is a message or reply with Opaque fields. EachOpaque calls f for each field in
// marshaling order.
type Carrier interface {
	EachOpaque(f func(*Opaque))
}

// Body is a msgpack value without an op, such as a reply.
type Body interface {
	msgp.Marshaler
	msgp.Unmarshaler
	msgp.Sizer
}

// newMsg returns an empty message for op, or nil if op has no Go struct.
func newMsg(op []byte) Msg {
	f := ops[string(op)]
	if f == nil {
		return nil
	}
	return f()
}

// appendMsg appends m as a map, with the op before the generated fields.
func appendMsg(b []byte, m Msg) ([]byte, error) {
	start := len(b)
	if u, ok := m.(*UnknownMsg); ok {
		if fieldOf(u.Map.Raw, "op") != nil {
			return u.Map.MarshalMsg(b)
		}
		if u.Map.IsNil() {
			return appendOp(append(b, 0x81), u.Name), nil
		}
	}

	b = appendOp(b, m.Op())
	fieldsStart := len(b)
	b, err := m.MarshalMsg(b)
	if err != nil {
		return b[:start], fmt.Errorf("wire: encode %q: %w", m.Op(), err)
	}

	if b, err = spliceOp(b, start, fieldsStart); err != nil {
		return b[:start], fmt.Errorf("wire: encode %q: %w", m.Op(), err)
	}
	return b, nil
}

func appendOp(b []byte, op string) []byte {
	return msgp.AppendString(append(b, 0xa2, 'o', 'p'), op)
}

// spliceOp merges the op entry at b[start:fields] into the map at b[fields:]. It moves
// the entry after the map header and increments the header's count. The other fields only
// move if the header grows.
func spliceOp(b []byte, start, fields int) ([]byte, error) {
	n, rest, err := msgp.ReadMapHeaderBytes(b[fields:])
	if err != nil {
		return b, err
	}

	oldSize := len(b) - len(rest) - fields
	var buf [5]byte
	header := msgp.AppendMapHeader(buf[:0], n+1)

	grow := len(header) - oldSize
	if grow < 0 {
		return b, fmt.Errorf("map header of %d entries is not in its shortest form", n)
	}
	if grow > 0 {
		b = append(b, header[:grow]...)
		copy(b[fields+oldSize+grow:], b[fields+oldSize:])
	}

	copy(b[start+len(header):], b[start:fields])
	copy(b[start:], header)
	return b, nil
}

// head holds the fields common to all requests.
type head struct {
	op    []byte
	reply bool
	close bool
}

// opOf returns the op of a message in a batch, or nil if it has none.
func opOf(b []byte) []byte {
	op, _, err := msgp.ReadStringZC(fieldOf(b, "op"))
	if err != nil {
		return nil
	}
	return op
}

// readHead extracts op, reply and close from anywhere in a map.
func readHead(b []byte) (head, error) {
	h := head{reply: true}
	n, rest, err := msgp.ReadMapHeaderBytes(b)
	for i := uint32(0); i < n && err == nil; i++ {
		if msgp.NextType(rest) != msgp.StrType {
			// Skip the key and its value.
			if rest, err = skip(rest); err == nil {
				rest, err = skip(rest)
			}
			continue
		}

		var k []byte
		if k, rest, err = msgp.ReadStringZC(rest); err != nil {
			break
		}
		rest, err = h.field(k, rest)
	}

	return h, err
}

func (h *head) field(k, v []byte) ([]byte, error) {
	switch {
	case string(k) == "op" && msgp.NextType(v) == msgp.StrType:
		op, rest, err := msgp.ReadStringZC(v)
		h.op = op
		return rest, err
	case string(k) == "reply" && msgp.NextType(v) == msgp.BoolType:
		flag, rest, err := msgp.ReadBoolBytes(v)
		h.reply = flag
		return rest, err
	case string(k) == "close" && msgp.NextType(v) == msgp.BoolType:
		flag, rest, err := msgp.ReadBoolBytes(v)
		h.close = flag
		return rest, err
	default:
		return skip(v)
	}
}

// decodeMsg decodes a map that has an op.
func (d *decoder) decodeMsg(b, op []byte) (Msg, []byte, error) {
	m := newMsg(op)
	if m == nil {
		m = &UnknownMsg{Name: string(op)}
	}

	rest, err := d.decode(b, m)
	if err != nil {
		return nil, b, fmt.Errorf("wire: decode %q: %w", m.Op(), err)
	}
	return m, rest, nil
}

// NewRequest returns a message for an operation that has no Go struct. The fields are
// alternating names and values; see [AppendValue] for the supported types. At most one
// value may be an [Opaque] with frames.
func NewRequest(op string, fields ...any) (*UnknownMsg, error) {
	m := &UnknownMsg{Name: op}
	b := msgp.AppendMapHeader(nil, uint32(1+len(fields)/2))
	b = appendOp(b, op)

	for pair := range slices.Chunk(fields, 2) {
		name, ok := pair[0].(string)
		if !ok || len(pair) < 2 {
			return nil, fmt.Errorf("wire: request %s: field %v is missing a name or value", op, pair[0])
		}

		if o, ok := pair[1].(Opaque); ok && len(o.Frames) > 0 {
			m.Map.Frames = o.Frames
		}

		b = msgp.AppendString(b, name)
		var err error
		if b, err = AppendValue(b, pair[1]); err != nil {
			return nil, fmt.Errorf("wire: field %s of %s: %w", name, op, err)
		}
	}

	m.Map.Raw = b
	return m, nil
}

// MapOf returns the fields of a message as a map, whether or not its op has a Go struct.
func MapOf(m Msg) (Opaque, error) {
	if u, ok := m.(*UnknownMsg); ok {
		return u.Map, nil
	}

	raw, err := m.MarshalMsg(nil)
	if err != nil {
		return Opaque{}, fmt.Errorf("operation %s: %w", m.Op(), err)
	}
	return Opaque{Raw: raw}, nil
}

// UnknownMsg is a message whose op has no Go struct. It holds the whole map, undecoded.
type UnknownMsg struct {
	Name string
	Map  Opaque
}

// MarshalMsg implements msgp.Marshaler.
func (u *UnknownMsg) MarshalMsg(b []byte) ([]byte, error) { return u.Map.MarshalMsg(b) }

// UnmarshalMsg implements msgp.Unmarshaler.
func (u *UnknownMsg) UnmarshalMsg(b []byte) ([]byte, error) { return u.Map.UnmarshalMsg(b) }

// Msgsize implements msgp.Sizer.
func (u *UnknownMsg) Msgsize() int { return u.Map.Msgsize() }

// Op implements Msg.
func (u *UnknownMsg) Op() string { return u.Name }

// EachOpaque implements Carrier.
func (u *UnknownMsg) EachOpaque(f func(*Opaque)) { f(&u.Map) }
