package task

import (
	"bytes"
	"math/big"
	"net"
	"net/url"
	"reflect"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// The marshaling methods of some standard library types are lossy: big.Float loses its
// precision, net.IP its length, and url.URL anything that its string form cannot express.
// These types are encoded in their usual form, for other programs, plus a note that
// preserves the exact value.

// exactNote is the prefix of a note that holds the exact value.
const exactNote = "exact:"

// specialCodec returns the codec for a type whose own methods are insufficient.
func specialCodec(t reflect.Type) (encode func(*encoder, reflect.Value) error, decode func(*decoder, reflect.Value) error) {
	if isArray(t) {
		return encodeArray, decodeSmallArray
	}

	switch t {
	case tableType:
		return encodeTable, decodeTable
	case reflect.TypeFor[time.Time]():
		return encodeTime, decodeTime
	case reflect.TypeFor[big.Float]():
		return withExact((*big.Float).GobEncode, (*big.Float).GobDecode)
	case reflect.TypeFor[net.IP]():
		return withExact(
			func(ip *net.IP) ([]byte, error) {
				if len(*ip) != net.IPv4len {
					return nil, nil
				}
				return *ip, nil
			},
			func(ip *net.IP, b []byte) error {
				*ip = bytes.Clone(b)
				return nil
			})
	case reflect.TypeFor[url.URL]():
		return withExact(encodeURL, decodeURL)
	}

	return nil, nil
}

// withExact returns a codec that uses T's methods and adds a note with the result of
// exact, unless that is empty. restore rebuilds the value from the note.
func withExact[T any](
	exact func(*T) ([]byte, error), restore func(*T, []byte) error,
) (encode func(*encoder, reflect.Value) error, decode func(*decoder, reflect.Value) error) {
	m := methodsOf(reflect.TypeFor[T]())
	encode = func(e *encoder, v reflect.Value) error {
		if !v.CanAddr() {
			v = addressable(v)
		}

		p, _ := reflect.TypeAssert[*T](v.Addr())
		b, err := exact(p)
		if err != nil {
			return err
		}
		if len(b) > 0 && e.notes {
			e.b = wire.AppendNote(e.b, exactNote+string(b))
		}
		return m.encode(e, v)
	}

	decode = func(d *decoder, v reflect.Value) error {
		note, value, ok := wire.ReadNote(d.b)
		if !ok || !strings.HasPrefix(string(note), exactNote) {
			return m.decode(d, v)
		}

		rest, err := msgp.Skip(value)
		if err != nil {
			return err
		}
		d.b = rest

		p, _ := reflect.TypeAssert[*T](v.Addr())
		return restore(p, note[len(exactNote):])
	}
	return encode, decode
}

// urlFields mirrors the fields of url.URL.
type urlFields struct {
	Scheme      string
	Opaque      string
	Host        string
	Path        string
	RawPath     string
	RawQuery    string
	Fragment    string
	RawFragment string
	OmitHost    bool
	ForceQuery  bool
	HasUser     bool
	HasPassword bool
	User        string
	Password    string
}

// encodeURL returns nil if u survives a round trip through its string form, as all parsed
// URLs do.
func encodeURL(u *url.URL) ([]byte, error) {
	if parsed, err := url.Parse(u.String()); err == nil && reflect.DeepEqual(parsed, u) {
		return nil, nil
	}

	f := urlFields{
		Scheme:      u.Scheme,
		Opaque:      u.Opaque,
		Host:        u.Host,
		Path:        u.Path,
		RawPath:     u.RawPath,
		RawQuery:    u.RawQuery,
		Fragment:    u.Fragment,
		RawFragment: u.RawFragment,
		OmitHost:    u.OmitHost,
		ForceQuery:  u.ForceQuery,
		HasUser:     u.User != nil,
	}
	if f.HasUser {
		f.User = u.User.Username()
		f.Password, f.HasPassword = u.User.Password()
	}

	o, err := EncodeValue(f)
	return o.Raw, err
}

func decodeURL(u *url.URL, b []byte) error {
	v, err := DecodeValue(wire.Opaque{Raw: b}, reflect.TypeFor[urlFields]())
	if err != nil {
		return err
	}

	f, _ := v.(urlFields)
	*u = url.URL{
		Scheme:      f.Scheme,
		Opaque:      f.Opaque,
		Host:        f.Host,
		Path:        f.Path,
		RawPath:     f.RawPath,
		RawQuery:    f.RawQuery,
		Fragment:    f.Fragment,
		RawFragment: f.RawFragment,
		OmitHost:    f.OmitHost,
		ForceQuery:  f.ForceQuery,
	}

	switch {
	case f.HasPassword:
		u.User = url.UserPassword(f.User, f.Password)
	case f.HasUser:
		u.User = url.User(f.User)
	}

	return nil
}
