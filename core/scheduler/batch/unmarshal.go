package batch

import (
	"bytes"
	"errors"

	"github.com/tinylib/msgp/msgp"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/gdask/gdask/sdk/helper/bounded"
)

// Unmarshal is like msgpack.Unmarshal, but never allocates for a count that data does not back.
func Unmarshal(data []byte, v any) error {
	if err := bounded.CheckMsgpack(data); err != nil {
		return err
	}

	d := msgpack.GetDecoder()
	defer msgpack.PutDecoder(d)

	d.Reset(&checkedReader{Reader: bytes.NewReader(data), payloads: extensionPayloads(data)})
	return d.Decode(v)
}

// checkedReader keeps the decoder out of the payloads of extensions, such as times. Where it
// expects a map, it would look for one in there, and then read counts that were never checked.
type checkedReader struct {
	*bytes.Reader
	payloads map[int]bool // see extensionPayloads
}

// ReadByte implements io.ByteReader. The decoder calls it for type bytes, and Read for payloads.
func (r *checkedReader) ReadByte() (byte, error) {
	if r.payloads[r.Len()] {
		return 0, errors.New("got a msgpack extension, expected a map")
	}
	return r.Reader.ReadByte()
}

// extensionPayloads returns where the payload of each extension starts, counted from the end of b.
func extensionPayloads(b []byte) map[int]bool {
	payloads := map[int]bool{}
	for err := error(nil); len(b) > 0 && err == nil; {
		switch c := b[0]; {
		case c >= 0xd4 && c <= 0xd8: // fixext: the format and the type
			payloads[len(b)-2] = true
		case c >= 0xc7 && c <= 0xc9: // ext: also a length of 1, 2 or 4 bytes
			payloads[len(b)-2-1<<(c-0xc7)] = true
		}

		switch msgp.NextType(b) {
		case msgp.MapType:
			_, b, err = msgp.ReadMapHeaderBytes(b)
		case msgp.ArrayType:
			_, b, err = msgp.ReadArrayHeaderBytes(b)
		default:
			b, err = msgp.Skip(b)
		}
	}
	return payloads
}
