package message

import (
	"bytes"
	"encoding/json"
	"math"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/dump"
	"github.com/gdask/gdask/sdk/wire"
)

// FuzzFields feeds arbitrary peer input to every field accessor.
func FuzzFields(f *testing.F) {
	header := msgp.AppendInt(msgp.AppendString(msgp.AppendMapHeader(nil, 1), "num-sub-frames"), 1)
	frames := [][]byte{header, []byte("payload")}
	framed := &wire.Opaque{Raw: msgp.AppendInt(msgp.AppendString(msgp.AppendMapHeader(nil, 1), "__Serialized__"), 0)}
	a, b := wire.StrKey("a"), wire.StrKey("b")
	for _, o := range []OrderedMap{
		{{"op", "gather"}, {"keys", []wire.Key{a, b}}},
		{{"op", "scatter"}, {"data", KeyMap{{a, framed}}}, {"timeout", "2 s"}, {"broadcast", true}},
		{{"op", "set_metadata"}, {"keys", []wire.Key{a}}, {"value", OrderedMap{{"b", OrderedMap{{"c", 1}}}}}},
		{{"op", "broadcast"}, {"msg", OrderedMap{{"op", "echo"}}}, {"workers", []any{[]any{"h", 1}, "x"}}},
	} {
		b, err := o.MarshalMsg(nil)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}

	f.Add([]byte("\x81\xa4keys\x81\xa7__Set__\xc3"))

	f.Fuzz(func(t *testing.T, b []byte) {
		fields, err := SplitMap(wire.Opaque{Raw: b, Frames: frames})
		if err != nil {
			return
		}

		r := &Fields{Operation: "fuzz", fields: fields}
		for name, o := range fields {
			_, _ = r.Keys(name)
			_, _ = r.Texts(name)
			_ = r.Text(name)
			_ = r.Float(name, 0)
			_ = r.Bool(name, false)
			_ = r.Duration(name, 0)
			_, _ = dump.Decode(o.Raw)

			c, err := Extract(o)
			if err == nil && len(c.Raw) != 0 {
				if _, rest, err := NextValue(c.Raw); err != nil || len(rest) != 0 {
					t.Fatalf("%x becomes %x", o.Raw, c.Raw)
				}
			}
		}
	})
}

// Decoding nested sets would take quadratic time.
func TestFields_RejectsNestedSets(t *testing.T) {
	raw := msgp.AppendArrayHeader(nil, 0)
	for range 2 {
		raw = append(msgp.AppendString(msgp.AppendMapHeader(nil, 1), "as-list"), raw...)
	}
	if _, err := Elements(wire.Opaque{Raw: raw}); err == nil {
		t.Error("it was read")
	}
}

func TestWithText(t *testing.T) {
	for in, want := range map[string]string{
		`{"a":1}`:              `{"a":1,"worker":"w"}`,
		`{}`:                   `{"worker":"w"}`,
		`{"worker":"other"}`:   `{"worker":"other"}`,
		`{"__Serialized__":0}`: `{"__Serialized__":0}`,
		`["a"]`:                `["a"]`,
		`"a"`:                  `"a"`,
	} {
		var v any
		if err := json.Unmarshal([]byte(in), &v); err != nil {
			t.Fatal(err)
		}

		o, err := wire.OpaqueOf(v)
		if err != nil {
			t.Fatal(err)
		}

		var out bytes.Buffer
		if _, err := msgp.UnmarshalAsJSON(&out, WithText(o, "worker", "w").Raw); err != nil || out.String() != want {
			t.Errorf("%s becomes %s, %v, want %s", in, out.String(), err, want)
		}
	}
}

func TestExtract_FrameCountOverflow(t *testing.T) {
	header := msgp.AppendInt64([]byte("\x81\xaenum-sub-frames"), math.MaxInt64)
	value := wire.Opaque{Raw: []byte("\x81\xae__Serialized__\x00"), Frames: [][]byte{header}}

	if _, err := Extract(value); err == nil {
		t.Error("a header that declares more frames than the message has was accepted")
	}
}
