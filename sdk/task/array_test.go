package task

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// numpyArray returns the frames of an array as Python programs send them.
func numpyArray(typ string, shape []int, data []byte) [][]byte {
	h := msgp.AppendMapHeader(nil, 4)
	h = msgp.AppendString(msgp.AppendString(h, "serializer"), "gdask")
	h = msgp.AppendString(msgp.AppendString(h, "type"), typ)
	h = msgp.AppendInt(msgp.AppendString(h, "num-sub-frames"), 1)
	h = msgp.AppendArrayHeader(msgp.AppendString(h, "shape"), uint32(len(shape)))

	for _, n := range shape {
		h = msgp.AppendInt(h, n)
	}
	return [][]byte{h, data}
}

func TestArray_NumPyToSlice(t *testing.T) {
	bytes := func(ns ...int64) []byte { return sliceBytes(reflect.ValueOf(ns)) }
	top := msgp.AppendInt(msgp.AppendString(msgp.AppendMapHeader(nil, 1), placeholder), 0)
	for _, c := range []struct {
		typ   string
		shape []int
		data  []byte
		want  any
		any   bool // decode without a target type
	}{
		{"[]int64", []int{3}, bytes(1, 2, 3), []int64{1, 2, 3}, true},
		{"[]int64", []int{3}, bytes(1, 2, 3), []int{1, 2, 3}, false},
		{"[]int64", []int{3}, bytes(1, 2, 3), []float64{1, 2, 3}, false},
		{"[]int64", []int{2, 2}, bytes(1, 2, 3, 4), [][]int64{{1, 2}, {3, 4}}, true},
		{"[]int64", []int{2, 2}, bytes(1, 2, 3, 4), [][]float32{{1, 2}, {3, 4}}, false},
		{"[]int64", []int{2, 2}, bytes(1, 2, 3, 4), []int{1, 2, 3, 4}, false},
		{"[]int64", []int{2, 1, 2}, bytes(1, 2, 3, 4), [][][]int{{{1, 2}}, {{3, 4}}}, false},
		{"[]int64", []int{0, 7}, nil, [][]int64{}, true},
		{"[]bool", []int{2}, []byte{0, 1}, []bool{false, true}, true},
	} {
		as := reflect.TypeOf(c.want)
		if c.any {
			as = nil
		}

		v, err := DecodeValue(wire.Opaque{Raw: top, Frames: numpyArray(c.typ, c.shape, c.data)}, as)
		if err != nil || !reflect.DeepEqual(v, c.want) {
			t.Errorf("%s %v: got %#v, %v, want %#v", c.typ, c.shape, v, err, c.want)
		}
	}

	for _, c := range []struct {
		shape []int
		as    any
		want  string
	}{
		{[]int{2, 3}, [][]int(nil), "array shape [2 3] does not match its 4 elements"},
		{[]int{0, 4}, [][]int(nil), "array shape [0 4] does not match its 4 elements"},
		{[]int{1 << 62, 4}, [][]int(nil), "does not match its 4 elements"},
		{[]int{-1, 4}, [][]int(nil), "invalid dimension length -1"},
		{[]int{4}, []int8(nil), "contains 300, which does not fit in int8"},
		{[]int{4}, "", "expected string"},
	} {
		_, err := DecodeValue(wire.Opaque{Raw: top, Frames: numpyArray("[]int64", c.shape, bytes(1, 2, 300, 4))}, reflect.TypeOf(c.as))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v as %T: got %v, want %s", c.shape, c.as, err, c.want)
		}
	}
}

func TestArray_Nested(t *testing.T) {
	b := msgp.AppendMapHeader(nil, 2)
	b = msgp.AppendString(msgp.AppendString(b, "Name"), "x")
	b = msgp.AppendArrayHeader(msgp.AppendString(b, "Scores"), 1)
	b = msgp.AppendInt(msgp.AppendString(msgp.AppendMapHeader(b, 1), placeholder), 0)
	o := wire.Opaque{Raw: b, Frames: numpyArray("[]float64", []int{2}, sliceBytes(reflect.ValueOf([]float64{0.5, 2})))}

	type table struct {
		Name   string
		Scores [][]float64
	}

	v, err := DecodeValue(o, reflect.TypeFor[table]())
	if got := fmt.Sprint(v); err != nil || got != "{x [[0.5 2]]}" {
		t.Errorf("got %s, %v", got, err)
	}
	if v, err = DecodeValue(o, nil); err != nil || fmt.Sprint(v) != "map[Name:x Scores:[[0.5 2]]]" {
		t.Errorf("got %v, %v", v, err)
	}

	o.Frames = o.Frames[:1]
	if _, err = DecodeValue(o, nil); err == nil {
		t.Error("a value without its frame was decoded")
	}
}
