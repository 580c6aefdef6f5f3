package message

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// SplitMap splits a msgpack map with string keys into its values, which alias the map's memory.
func SplitMap(o wire.Opaque) (map[string]wire.Opaque, error) {
	n, b, err := msgp.ReadMapHeaderBytes(o.Raw)
	if err != nil {
		return nil, fmt.Errorf("not a map: %w", err)
	}

	fields := make(map[string]wire.Opaque, min(n, 64))
	for range n {
		var key []byte
		if key, b, err = msgp.ReadMapKeyZC(b); err != nil {
			return nil, fmt.Errorf("field name: %w", err)
		}

		var value []byte
		if value, b, err = NextValue(b); err != nil {
			return nil, fmt.Errorf("field %q: %w", key, err)
		}
		fields[string(key)] = wire.Opaque{Raw: value, Frames: o.Frames}
	}

	return fields, nil
}

// NextValue splits b after its first msgpack value.
func NextValue(b []byte) (value, rest []byte, err error) {
	if rest, err = msgp.Skip(b); err != nil {
		return nil, b, err
	}
	n := len(b) - len(rest)
	return b[:n:n], rest, nil
}

// WithText returns the map o with a string entry added. It returns o unchanged if the key
// already exists, if o is not a map, or if the map encodes a set or pickle.
func WithText(o wire.Opaque, key, text string) wire.Opaque {
	fields, err := SplitMap(o)
	if _, has := fields[key]; err != nil || has {
		return o
	}

	for name := range fields {
		if strings.HasPrefix(name, "__") {
			return o
		}
	}

	_, rest, _ := msgp.ReadMapHeaderBytes(o.Raw) // validated by SplitMap
	b := msgp.AppendMapHeader(nil, uint32(len(fields)+1))
	b = append(b, rest...)
	b = msgp.AppendString(b, key)
	o.Raw = msgp.AppendString(b, text)
	return o
}

// Elements returns the elements of an array or set. Any other value is treated as a
// single element.
func Elements(o wire.Opaque) ([]wire.Opaque, error) {
	b := o.Raw
	switch msgp.NextType(b) {
	case msgp.ArrayType:
	case msgp.MapType: // {"__Set__": true, "as-list": [...]}
		fields, err := SplitMap(o)
		if err != nil {
			return nil, err
		}

		list, ok := fields["as-list"]
		if !ok {
			return nil, fmt.Errorf("expected a list or set, got a map")
		}
		if msgp.NextType(list.Raw) != msgp.ArrayType {
			return nil, fmt.Errorf("invalid set: elements are not a list")
		}
		return Elements(list)
	default:
		return []wire.Opaque{o}, nil
	}

	n, b, err := msgp.ReadArrayHeaderBytes(b)
	if err != nil {
		return nil, err
	}

	out := make([]wire.Opaque, 0, min(int(n), len(b)))
	for range n {
		var v []byte
		if v, b, err = NextValue(b); err != nil {
			return nil, err
		}
		out = append(out, wire.Opaque{Raw: v, Frames: o.Frames})
	}
	return out, nil
}

// Text returns a msgpack str, bin or number as a string. It returns "" for any other type.
func Text(o wire.Opaque) string {
	switch v := o.Ref.(type) {
	case string:
		return v
	case int:
		return strconv.Itoa(v)
	}
	return o.Text()
}

// Host returns the host part of "scheme://host:port".
func Host(address string) string {
	_, rest, ok := strings.Cut(address, "://")
	if !ok {
		rest = address
	}

	if host, _, err := net.SplitHostPort(rest); err == nil {
		return host
	}
	if host, _, ok := strings.Cut(rest, "/"); ok { // inproc://host/pid/n, unix:///path
		return host
	}
	return rest
}

// UnixNow returns the current time in Dask's format, seconds since the Unix epoch.
func UnixNow() float64 { return UnixSeconds(time.Now()) }

// UnixSeconds returns t in Dask's format, seconds since the Unix epoch.
func UnixSeconds(t time.Time) float64 { return float64(t.UnixNano()) / 1e9 }

// HasEntries reports whether o is a non-empty map.
func HasEntries(o wire.Opaque) bool {
	if len(o.Raw) == 0 || msgp.NextType(o.Raw) != msgp.MapType {
		return false
	}
	n, _, err := msgp.ReadMapHeaderBytes(o.Raw)
	return err == nil && n > 0
}
