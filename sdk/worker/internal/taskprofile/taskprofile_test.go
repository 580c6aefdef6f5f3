package taskprofile

import (
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// Many tasks finish in less time than it takes to sample all goroutines.
func TestSample_ShortTaskAttribution(t *testing.T) {
	add1 := wire.StrKey("add-1")
	add2 := wire.StrKey("add-2")
	sum := wire.StrKey("sum-1")
	for _, c := range []struct {
		before, after wire.Key
		name          string
		ok            bool
	}{{add1, add1, "add", true}, {add1, add2, "add", true}, {add1, sum, "", true}, {"", sum, "", true}, {add1, "", "", true}, {"", "", "", false}} {
		if name, ok := taskName(c.before, c.after); name != c.name || ok != c.ok {
			t.Errorf("%s, then %s: got %q, %v, want %q, %v", c.before, c.after, name, ok, c.name, c.ok)
		}
	}
}
