package child

import (
	"slices"
	"testing"
)

type point struct {
	X, Y int
	Tags []string
}

// encodedByItself panics when encoded, which must not happen unless a client requests it.
type encodedByItself struct{ N int }

func (encodedByItself) MarshalBinary() ([]byte, error) { panic("encoded") }

type tree struct{ Children []tree }

func TestResults_SmallCopiesSent(t *testing.T) {
	w := startProgramHost(t, map[string]any{
		"point":   func() point { return point{1, 2, []string{"a"}} },
		"bytes":   func(n int) []byte { return make([]byte, n) },
		"itself":  func() struct{ E encodedByItself } { return struct{ E encodedByItself }{} },
		"pointer": func() *point { return &point{} },
		"tree":    func() tree { return tree{} },
	})

	r := w.result(w.run("point"))
	if p := decode[point](t, r.Value); !r.Kept || p.Y != 2 || !slices.Equal(p.Tags, []string{"a"}) {
		t.Errorf("got %+v, %+v", r, p)
	}
	if p := fetch[point](w, r.Run); p.X != 1 {
		t.Errorf("the program host has %+v", p)
	}

	r = w.result(w.run("bytes", 100))
	if !r.Kept || len(decode[[]byte](t, r.Value)) != 100 {
		t.Errorf("got %+v", r)
	}

	r = w.result(w.run("bytes", 2*maxCopy))
	if !r.Kept || !r.Value.IsZero() {
		t.Errorf("a larger value travels: %+v", r)
	}

	for _, f := range []string{"itself", "pointer", "tree"} {
		r = w.result(w.run(f))
		if !r.Kept || !r.Value.IsZero() {
			t.Errorf("%s: %+v, want no copy", f, r)
		}
	}
}
