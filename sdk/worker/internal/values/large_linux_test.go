//go:build amd64 || arm64

package values

import (
	"reflect"
	"slices"
	"sync"
	"testing"
	"unsafe"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

func isShared(b []byte) bool {
	return sharedmemory.Contains(uintptr(unsafe.Pointer(unsafe.SliceData(b))))
}

// document has a custom codec.
type document struct{ text []byte }

// MarshalBinary implements encoding.BinaryMarshaler.
func (d *document) MarshalBinary() ([]byte, error) { return slices.Clone(d.text), nil }

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (d *document) UnmarshalBinary(b []byte) error {
	d.text = slices.Clone(b)
	return nil
}

func TestLarge_CopiedToSharedMemoryOnce(t *testing.T) {
	text := slices.Repeat([]byte("text"), wire.MinShared)
	encoded, err := task.EncodeValue(text)
	if err != nil {
		t.Fatal(err)
	}

	for name, v := range map[string]any{
		"bytes":       Store(text, int64(len(text))),
		"own codec":   Store(&document{text: text}, int64(len(text))),
		"from a peer": NewItem(wire.StrKey("x"), encoded).Data,
	} {
		typ := reflect.TypeFor[[]byte]()
		if name == "own codec" {
			typ = reflect.TypeFor[*document]()
		}

		before, err := As(v, typ)
		if err != nil {
			t.Fatal(name, err)
		}

		var peers sync.WaitGroup
		places := make([]*byte, 4)
		for i := range places {
			peers.Go(func() {
				o, err := EncodeShared(v)
				if err != nil || len(o.Frames) != 2 || !isShared(o.Frames[1]) || string(o.Frames[1]) != string(text) {
					t.Errorf("%s: a peer gets %d frames, %v", name, len(o.Frames), err)
					return
				}
				places[i] = unsafe.SliceData(o.Frames[1])
			})
		}

		peers.Wait()
		if len(slices.Compact(places)) != 1 {
			t.Errorf("%s: there are several copies", name)
		}

		after, err := As(v, typ)
		if err != nil || !reflect.DeepEqual(after, before) {
			t.Errorf("%s: a task gets another value afterwards, %v", name, err)
		}
		if b, ok := after.([]byte); ok && !isShared(b) {
			t.Errorf("%s: this process still has the old copy", name)
		}
		if err := CheckExact(v); err != nil {
			t.Error(name, err)
		}
	}
}

// A value that would lose information when encoded is also kept in its original form.
func TestLarge_KeepsLossyValues(t *testing.T) {
	type numbers []any
	v := numbers{make([]float64, wire.MinShared)}
	stored := Store(v, 8*wire.MinShared)
	if _, err := EncodeShared(stored); err != nil {
		t.Fatal(err)
	}
	if got, err := As(stored, nil); err != nil || !reflect.DeepEqual(got, v) || CheckExact(stored) == nil {
		t.Errorf("got a %T, %v", got, err)
	}
	if o, err := EncodeByReference(stored); err != nil || !reflect.DeepEqual(o.Ref, v) {
		t.Errorf("a peer in this process gets %v, %v", o.Ref, err)
	}
}
