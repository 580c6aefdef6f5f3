package task

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/internal/warnings"
	"github.com/gdask/gdask/sdk/wire"
)

// Times are encoded as msgpack timestamps, with the zone in a note. Timestamps without a
// note, which Python programs send, are decoded as local time.

// timeNote is the prefix of a time's note. It is followed by the zone description; see zoneOf.
const timeNote = "time:"

// encodeTime encodes a time without its monotonic clock reading.
func encodeTime(e *encoder, v reflect.Value) error {
	t, _ := reflect.TypeAssert[time.Time](v)
	if e.notes {
		isNewZone := t.Location() != e.zone || time.Local == time.UTC // then one location has two descriptions
		if isNewZone {
			e.zone = t.Location()
			text := zoneOf(t)
			e.zoneNote = wire.AppendNote(e.zoneNote[:0], timeNote+text)
			if e.isCall { // a worker warns only once, which may have been during an earlier run of the program
				warnOfZone(warnings.Show, text, e.zone)
			}
		}
		if isNewZone || !e.compact {
			e.b = append(e.b, e.zoneNote...)
		}
	}

	seconds := t.Unix()
	nanoseconds := uint64(t.Nanosecond())
	if seconds>>34 == 0 {
		e.b = append(e.b, 0xd7, 0xff) // 64-bit timestamp
		e.b = binary.BigEndian.AppendUint64(e.b, nanoseconds<<34|uint64(seconds))
	} else {
		e.b = append(e.b, 0xc7, 12, 0xff) // 96-bit timestamp
		e.b = binary.BigEndian.AppendUint32(e.b, uint32(nanoseconds))
		e.b = binary.BigEndian.AppendUint64(e.b, uint64(seconds))
	}
	return nil
}

func decodeTime(d *decoder, v reflect.Value) error {
	t, err := d.time()
	if err != nil {
		return err
	}

	into, _ := reflect.TypeAssert[*time.Time](v.Addr()) // v.Set would allocate
	*into = t
	return nil
}

// time decodes a time.
func (d *decoder) time() (time.Time, error) {
	note, b, _ := wire.ReadNote(d.b)
	if msgp.NextType(b) == msgp.StrType {
		text, rest, err := msgp.ReadStringBytes(b)
		if err != nil {
			return time.Time{}, err
		}
		d.b = rest
		return time.Parse(time.RFC3339Nano, text)
	}

	t, rest, err := readTimestamp(b)
	if err != nil {
		return t, err
	}
	d.b = rest

	if zone, ok := bytes.CutPrefix(note, []byte(timeNote)); ok {
		return d.inZone(t, zone)
	}
	if d.compact && d.zone != nil {
		return t.In(d.zone), nil
	}
	if t.IsZero() {
		return t.UTC(), nil
	}
	return t, nil
}

// inZone is like the function inZone, but reuses the previous time's zone.
func (d *decoder) inZone(t time.Time, text []byte) (time.Time, error) {
	if string(text) == "UTC" {
		d.zone = time.UTC
		return t.UTC(), nil
	}
	if d.zone != nil && d.zone != time.UTC && bytes.Equal(text, d.zoneText) { // time.Local may be set to UTC
		return t.In(d.zone), nil
	}

	t, err := inZone(t, string(text))
	d.zone = t.Location()
	d.zoneText = text
	return t, err
}

// readTimestamp reads any of the three msgpack timestamp formats.
func readTimestamp(b []byte) (time.Time, []byte, error) {
	rest, err := msgp.Skip(b)
	if err != nil {
		return time.Time{}, b, err
	}

	data := b[:len(b)-len(rest)]
	switch {
	case len(data) == 6 && data[0] == 0xd6 && data[1] == 0xff:
		seconds := binary.BigEndian.Uint32(data[2:])
		return time.Unix(int64(seconds), 0), rest, nil
	case len(data) == 10 && data[0] == 0xd7 && data[1] == 0xff:
		packed := binary.BigEndian.Uint64(data[2:])
		nanoseconds := packed >> 34
		seconds := packed & (1<<34 - 1)
		return time.Unix(int64(seconds), int64(nanoseconds)), rest, nil
	case len(data) == 15 && data[0] == 0xc7 && data[2] == 0xff:
		nanoseconds := binary.BigEndian.Uint32(data[3:])
		seconds := binary.BigEndian.Uint64(data[7:])
		return time.Unix(int64(seconds), int64(nanoseconds)), rest, nil
	}

	return time.Time{}, b, fmt.Errorf("%s is not a valid time", describe(b))
}

// describe names the msgpack type of the next value, for error messages.
func describe(b []byte) string {
	if len(b) == 0 || msgp.NextType(b) == msgp.InvalidType {
		return "the input"
	}
	return "a " + strings.ToLower(msgp.NextType(b).String())
}
