//go:build amd64 || arm64

package sharedmemory

import (
	"bytes"
	"errors"
	"testing"
)

func TestClone_IsPrivateAndOutlivesItsSource(t *testing.T) {
	releaseAll(t)

	want := pattern(1 << 20)
	original, err := Copy(want)
	if err != nil {
		t.Fatal(err)
	}

	const start = 5000 // inside the second page
	written, kept := Clone(original[start:]), Clone(original[start:])
	clear(written)
	if !bytes.Equal(original, want) {
		t.Error("a write reached the source")
	}
	if _, _, err := Open(written); !errors.Is(err, ErrUnsupported) {
		t.Errorf("opening a clone: got %v, want ErrUnsupported", err)
	}

	Own(original)()
	if _, err := Copy(make([]byte, len(want))); err != nil { // it would reuse a segment without readers
		t.Fatal(err)
	}
	if !bytes.Equal(kept, want[start:]) {
		t.Error("the clone changed after its source was freed")
	}
}

func TestClone_LeavesItsSourceWritable(t *testing.T) {
	source, err := Allocate(1 << 20)
	if err != nil {
		t.Fatal(err)
	}

	source[0] = 1
	clone := Clone(source)
	source[0] = 2
	if taken := Take(source); clone[0] != 1 || taken[0] != 2 {
		t.Errorf("the copies start with %d and %d, want 1 and 2", clone[0], taken[0])
	}
}
