package wire

import (
	"strings"
	"testing"
	"unsafe"
)

func TestProgram_NamesInterned(t *testing.T) {
	id := strings.Repeat("0123456789abcdef", 4)
	var got [2]ComputeTask
	for i := range got {
		b, err := (&ComputeTask{Key: StrKey("k"), Program: id}).MarshalMsg(nil)
		if err == nil {
			_, err = got[i].UnmarshalMsg(b)
		}
		if err != nil || got[i].Program != id {
			t.Fatalf("got %q, %v", got[i].Program, err)
		}
		clear(b) // a connection reuses this memory for the next message
	}

	if got[0].Program != id || unsafe.StringData(got[0].Program) != unsafe.StringData(got[1].Program) {
		t.Errorf("got %q and %q, in different memory", got[0].Program, got[1].Program)
	}

	for _, text := range []string{"", "short", strings.Repeat("long", 100)} {
		b, err := (&UpdateGraph{Program: text}).MarshalMsg(nil)
		var g UpdateGraph
		if err == nil {
			_, err = g.UnmarshalMsg(b)
		}
		if err != nil || g.Program != text {
			t.Errorf("sent %q, got %q, %v", text, g.Program, err)
		}
	}
}
