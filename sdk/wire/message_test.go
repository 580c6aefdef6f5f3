package wire

import (
	"strings"
	"testing"
)

func TestNewRequest_OpAndFields(t *testing.T) {
	value := Opaque{
		Raw:    []byte("\x81\xae__Serialized__\x00"),
		Frames: [][]byte{[]byte("\x81\xaenum-sub-frames\x01"), []byte("data")},
	}

	m, err := NewRequest("ask", "key", StrKey("a"), "keys", []Key{StrKey("b")}, "n", 3, "value", value)
	if err != nil {
		t.Fatal(err)
	}

	const want = "\x85\xa2op\xa3ask\xa3key\xa1a\xa4keys\x91\xa1b\xa1n\x03\xa5value\x81\xae__Serialized__\x00"
	if string(m.Map.Raw) != want || m.Op() != "ask" || len(m.Map.Frames) != 2 {
		t.Errorf("%q with %d frames, want %q", m.Map.Raw, len(m.Map.Frames), want)
	}
	if _, err := NewRequest("ask", "what", make(chan int)); err == nil || !strings.Contains(err.Error(), "field what of ask") {
		t.Errorf("a channel: %v", err)
	}

	for _, fields := range [][]any{{"alone"}, {1, "x"}} {
		if _, err := NewRequest("ask", fields...); err == nil {
			t.Errorf("%v are accepted as name and value", fields)
		}
	}
}
