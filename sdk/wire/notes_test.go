package wire

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"
)

// withNotes returns the list [5, {"a": 6}] with a note on each number.
func withNotes(note string) []byte {
	b := msgp.AppendInt(AppendNote(msgp.AppendArrayHeader(nil, 2), note), 5)
	b = msgp.AppendString(msgp.AppendMapHeader(b, 1), "a")
	return msgp.AppendInt(AppendNote(b, note), 6)
}

func TestNotes_OmittedIfUnsupported(t *testing.T) {
	plain := []byte("\x92\x05\x81\xa1a\x06")
	for _, note := range []string{"", "type:int8", strings.Repeat("n", 300), strings.Repeat("n", 1<<16)} {
		noted := withNotes(note)
		for _, peer := range []reader{readsMsgpack, readsNumbers, readsAll} {
			for _, reads := range []bool{true, false} {
				a, b := tcpPair(t, Settings{})
				a.writer.peer = peer
				a.writer.notes = reads

				want := plain
				if reads {
					want = noted
				}
				if got := roundTrip(t, a, b, Opaque{Raw: noted}); !bytes.Equal(got.Raw, want) {
					t.Errorf("a note of %d bytes for peer %d, which reads notes: %v: got %.60q", len(note), peer, reads, got.Raw)
				}
			}
		}

		if got := (Opaque{Raw: noted}).WithoutNotes(); !bytes.Equal(got.Raw, plain) {
			t.Errorf("without a note of %d bytes: got %.60q", len(note), got.Raw)
		}

		read, value, ok := ReadNote(noted[1:])
		if !ok || string(read) != note || value[0] != 5 {
			t.Errorf("a note of %d bytes is read as one of %d, %v", len(note), len(read), ok)
		}
	}
}

// This is a golden vector: future releases and programs in other languages must be able
// to read it.
func TestNotes_Format(t *testing.T) {
	if got, want := string(withNotes("x")), "\x92\x81\xa7__Go__x\x05\x81\xa1a\x81\xa7__Go__x\x06"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
