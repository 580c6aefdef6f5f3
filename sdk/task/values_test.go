package task

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// Code that does not have the function, such as a third-party worker class, sees untyped
// arguments.
func TestCall_Values(t *testing.T) {
	type box struct {
		Name string
		In   any
	}

	f, err := NewRegistry().Add("f", func(int, []int, map[int]any, box) {})
	if err != nil {
		t.Fatal(err)
	}

	c, err := f.NewCall(1, []int{2, 3}, map[int]any{4: named("a")}, box{"b", named("c")})
	if err != nil {
		t.Fatal(err)
	}

	encoded, err := c.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if c, err = DecodeCall(encoded); err != nil {
		t.Fatal(err)
	}

	args, err := c.Values(func(k wire.Key, _ reflect.Type) (any, error) { return "result of " + k.String(), nil })
	want := "[1 [2 3] map[4:result of a] map[In:result of c Name:b]]"
	if got := fmt.Sprint(args); err != nil || got != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
