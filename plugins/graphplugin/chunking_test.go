package graphplugin

import (
	"bytes"
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
	graphv1 "github.com/gdask/gdask/sdk/proto/gdask/graph/v1"
)

func TestParts_RoundTrip(t *testing.T) {
	const p = partBytes
	for _, sizes := range [][]int{{}, {0}, {1}, {p}, {p + 1}, {p - 8, 1}, {p, 0, 1}, {0, 2*p + 3, 0, 0, p, 7}, {3 * p}, {1, p - 1, p}} {
		frames := make([][]byte, len(sizes))
		for i, n := range sizes {
			frames[i] = bytes.Repeat([]byte{byte(i + 1)}, n)
		}

		var got joiner
		for part, rest := range cut(frames) {
			sum := 0
			for _, f := range part {
				sum += len(f)
			}
			if sum > partBytes {
				t.Errorf("%v: a part has %d bytes", sizes, sum)
			}
			if err := got.add(part, rest); err != nil {
				t.Fatalf("%v: %v", sizes, err)
			}
		}

		if len(got.frames) != len(frames) || !bytes.Equal(bytes.Join(got.frames, nil), bytes.Join(frames, nil)) {
			t.Errorf("%v: got %d frames", sizes, len(got.frames))
		}

		for i := range got.frames {
			if len(got.frames[i]) != sizes[i] {
				t.Errorf("%v: frame %d has %d bytes", sizes, i, len(got.frames[i]))
			}
		}
	}
}

func TestParts_Invalid(t *testing.T) {
	for name, parts := range map[string][]*graphv1.SchedulerMessage{
		"too much":     {{Frames: [][]byte{{1}}, Rest: 1}, {Frames: [][]byte{{1, 2}}}},
		"too little":   {{Frames: [][]byte{{1}}, Rest: 2}, {Frames: [][]byte{{1}}}},
		"no frame":     {{Rest: 2}},
		"endless":      {{Frames: [][]byte{{1}}, Rest: 1 << 60}},
		"another rest": {{Frames: [][]byte{{1}}, Rest: 3}, {Frames: [][]byte{{1}}, Rest: 1}},
	} {
		var j joiner
		var err error
		for _, p := range parts {
			if err == nil {
				err = j.add(p.Frames, p.Rest)
			}
		}

		if err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestParts_Interleaved(t *testing.T) {
	var started partsByCall
	add := func(call int64, response bool, rest uint64, text string) string {
		m, err := started.add(&graphv1.SchedulerMessage{Call: call, Answer: response, Rest: rest, Frames: [][]byte{[]byte(text)}})
		if err != nil {
			t.Error(err)
		}
		if m == nil {
			return ""
		}
		return string(m.Frames[0])
	}

	got := []string{
		add(1, false, 2, "a"), add(1, true, 1, "x"), add(2, false, 0, "whole"), add(1, false, 1, "b"), add(1, true, 0, "y"), add(1, false, 0, "c"),
	}
	if want := []string{"", "", "whole", "", "xy", "abc"}; !slices.Equal(got, want) || len(started) > 0 {
		t.Errorf("got %q, want %q; %d messages are left", got, want, len(started))
	}
}

func FuzzJoiner(f *testing.F) {
	f.Add([]byte("first"), []byte("second"), uint64(6))
	f.Add([]byte("first"), []byte("second"), uint64(1<<30))

	f.Fuzz(func(t *testing.T, first, second []byte, rest uint64) {
		testalloc.Check(t, len(first)+len(second), func() {
			var j joiner
			if j.add([][]byte{first}, rest) == nil {
				_ = j.add([][]byte{second}, rest-uint64(len(second)))
			}
		})
	})
}
