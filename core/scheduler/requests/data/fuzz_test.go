package data

import (
	"testing"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/wire"
)

// FuzzRequestFields feeds arbitrary peer input to the decoders for nested fields.
func FuzzRequestFields(f *testing.F) {
	x := wire.Opaque{
		Raw:    []byte("\x81\xae__Serialized__\x00"),
		Frames: [][]byte{[]byte("\x81\xaenum-sub-frames\x01"), []byte("payload")},
	}

	for _, o := range []message.OrderedMap{
		{{"op", "gather"}, {"keys", []wire.Key{wire.StrKey("a"), wire.StrKey("b")}}},
		{{"op", "scatter"}, {"data", message.KeyMap{{wire.StrKey("x"), &x}}}, {"timeout", "2 s"}, {"broadcast", true}},
		{{"op", "set_metadata"}, {"keys", []wire.Key{wire.StrKey("a")}}, {"value", message.OrderedMap{{"b", message.OrderedMap{{"c", 1}}}}}},
		{{"op", "broadcast"}, {"msg", message.OrderedMap{{"op", "echo"}}}, {"workers", []any{[]any{"h", 1}, "x"}}},
		{{"op", "update_data"}, {"who_has", message.OrderedMap{{"a", []string{"w"}}}}, {"nbytes", message.OrderedMap{{"a", 1}}}},
	} {
		b, err := wire.AppendValue(nil, o)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}

	f.Add([]byte("\x81\xa4keys\x81\xa7__Set__\xc3"))

	f.Fuzz(func(_ *testing.T, b []byte) {
		whole := wire.Opaque{Raw: b, Frames: x.Frames}
		fields, err := message.SplitMap(whole)
		if err != nil {
			return
		}

		for _, o := range fields {
			_, _ = readDataMap(o)
			_ = isNoDefault(o)
			_ = newMetadataNode(o, 0).tree()
		}

		if r, err := message.ParseFields(&wire.UnknownMsg{Name: "fuzz", Map: whole}); err == nil {
			_, _ = loop.ReadUpdateData(r, "c")
		}
	})
}
