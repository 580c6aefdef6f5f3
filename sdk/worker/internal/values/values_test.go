package values

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

type pair struct{ A, B int }

func TestValues_DecodeToParameterType(t *testing.T) {
	data, err := task.EncodeValue(&pair{1, 2})
	if err != nil {
		t.Fatal(err)
	}

	item := NewItem(wire.StrKey("x"), data)
	if item.Nbytes != int64(len(data.Raw)) {
		t.Errorf("%d bytes, want %d", item.Nbytes, len(data.Raw))
	}

	first, err := As(item.Data, reflect.TypeFor[*pair]())
	if err != nil || !reflect.DeepEqual(first, &pair{1, 2}) {
		t.Errorf("got %v, %v", first, err)
	}
	if second, err := As(item.Data, reflect.TypeFor[*pair]()); err != nil || second != first {
		t.Errorf("decoded twice: %v, %v", second, err)
	}
	if other, err := As(item.Data, reflect.TypeFor[pair]()); err != nil || other != (pair{1, 2}) {
		t.Errorf("as another type: %v, %v", other, err)
	}
	if again, err := EncodeByReference(item.Data); err != nil || !reflect.DeepEqual(again, data) {
		t.Errorf("a peer gets %v, %v", again, err)
	}
}

func TestValues_ByReferenceInProcess(t *testing.T) {
	v := &pair{1, 2}
	if got, err := EncodeByReference(v); err != nil || got.Ref != v {
		t.Errorf("got %v, %v", got, err)
	}
	if item := NewItem(wire.StrKey("x"), wire.Opaque{Ref: v}); item.Data != v || item.Type != "*values.pair" {
		t.Errorf("stored as %+v", item)
	}
}

func TestValues_ZeroCopyBytes(t *testing.T) {
	text := bytes.Repeat([]byte("text"), minViewed)
	data, err := task.EncodeValue(text)
	if err != nil {
		t.Fatal(err)
	}

	got, err := As(NewItem(wire.StrKey("x"), data).Data, reflect.TypeFor[[]byte]())
	if b, ok := got.([]byte); !ok || err != nil || !bytes.Equal(b, text) ||
		&b[len(b)-1] != &data.Raw[len(data.Raw)-1] || cap(b) != len(b) {
		t.Errorf("the task gets another slice: %T, %v", got, err)
	}
}
