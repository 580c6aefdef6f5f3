package values

import (
	"bytes"
	"context"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// fakeObject is an Object with a fixed encoded form.
type fakeObject struct {
	*Mapped
	modified bool
}

func (o *fakeObject) Matches(context.Context, wire.Opaque) bool { return !o.modified }

func pickled(pickle string) wire.Opaque {
	o, _ := NewPickled([]byte(pickle)).Encode()
	return o
}

const (
	emptyList = "\x80\x05]\x94."
	listOfOne = "\x80\x05]\x94K\x01a."
)

func TestIsMovable_OnlyMutablePythonValues(t *testing.T) {
	goBytes, err := task.EncodeLarge(make([]byte, wire.MinShared))
	if err != nil {
		t.Fatal(err)
	}

	goArray, err := task.EncodeLarge(task.Array[float64]{Shape: []int{1}, Data: []float64{1}})
	if err != nil {
		t.Fatal(err)
	}

	listOfNumber := pickled("\x80\x05K\x01.")
	listOfNumber.Frames[0], err = msgp.AppendIntf(nil, map[string]any{
		"is-collection": true,
		"sub-headers":   []any{map[string]any{"serializer": "pickle"}},
	})
	if err != nil {
		t.Fatal(err)
	}

	for name, tt := range map[string]struct {
		value wire.Opaque
		want  bool
	}{
		"list":          {pickled(emptyList), true},
		"framed dict":   {pickled("\x80\x05\x95\x0a\x00\x00\x00\x00\x00\x00\x00}\x94\x8c\x01a\x94K\x01s."), true},
		"list of one":   {listOfNumber, true},
		"set":           {pickled("\x80\x05\x8f\x94."), true},
		"number":        {pickled("\x80\x05K\x01."), false},
		"framed string": {pickled("\x80\x05\x95\x05\x00\x00\x00\x00\x00\x00\x00\x8c\x01a\x94."), false},
		"Go string":     {wire.StringOpaque("text"), false},
		"Go bytes":      {goBytes, false},
		"Go array":      {goArray, false},
	} {
		if got := IsMovable(tt.value); got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}

func TestMovable_ObjectReplacesEncodedValue(t *testing.T) {
	encoded := NewUnowned(pickled(emptyList))
	object := &fakeObject{Mapped: NewUnowned(pickled(listOfOne))}
	m := NewMovable(encoded)

	first := m.Move(func() Object { return object })
	second := m.Move(func() Object { return &fakeObject{} })
	if !first || second {
		t.Fatalf("first move: %v, second: %v", first, second)
	}
	if o, err := m.Encode(); err != nil || string(o.Frames[1]) != listOfOne {
		t.Errorf("peers get %q, %v", o.Frames, err)
	}

	m.DropFrames(nil)
	if _, err := encoded.Encode(); err == nil {
		t.Error("the encoded value is kept next to the object")
	}

	m.Release()
	if _, err := object.Encode(); err == nil {
		t.Error("the object outlives the value")
	}
}

// Worker classes hash inputs, and must get the same hash before and after a task has read one.
func TestMovable_ExportStableUntilModified(t *testing.T) {
	object := &fakeObject{Mapped: NewUnowned(pickled(listOfOne))}
	m := NewMovable(NewUnowned(pickled(emptyList)))
	wantExport := func(want string) {
		t.Helper()
		if o, err := Export(m); err != nil || !bytes.Equal(o.Frames[1], []byte(want)) {
			t.Errorf("got %q, %v; want %q", o.Frames, err, want)
		}
	}

	wantExport(emptyList)

	m.Move(func() Object { return object })
	m.DropFrames(nil)
	wantExport(emptyList)

	object.modified = true
	wantExport(listOfOne)
}
