package state

import (
	"testing"
	"unsafe"
)

func TestProgramModules_ShareEqualParts(t *testing.T) {
	first := newProgramModules([][]byte{[]byte("source"), []byte("rate 1")})
	second := newProgramModules([][]byte{[]byte("source"), []byte("rate 2")})
	if unsafe.StringData(first.description[0].Value()) != unsafe.StringData(second.description[0].Value()) {
		t.Error("each description has its own copy of the source")
	}

	regrouped := newProgramModules([][]byte{[]byte("sourcerate"), []byte(" 1")})
	if first.id == second.id || first.id == regrouped.id {
		t.Errorf("got IDs %s, %s and %s, want different ones", first.id, second.id, regrouped.id)
	}
}
