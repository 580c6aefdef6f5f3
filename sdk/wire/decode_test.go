package wire

import "testing"

func TestIntern_StringsThatShareASlot(t *testing.T) {
	buffer := []byte("a-z")
	first := intern(buffer)
	buffer[1] = '+'
	if second := intern(buffer); first != "a-z" || second != "a+z" {
		t.Errorf("got %q and %q", first, second)
	}
}
