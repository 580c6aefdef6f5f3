package task

import (
	"encoding/binary"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// pythonTable returns pyarrow.table({"n": [1, 2]}).
func pythonTable(t *testing.T) Table {
	t.Helper()

	v, err := DecodeValue(readPythonValues(t)["table"], nil)
	table, ok := v.(Table)
	if err != nil || !ok {
		t.Fatalf("got a %T, %v", v, err)
	}
	return table
}

func TestTable_MessagesShareMemory(t *testing.T) {
	table := pythonTable(t)
	messages, err := table.Messages()
	if err != nil || len(messages) != 2 || len(messages[0].Body) != 0 {
		t.Fatalf("got %v, %v, want a schema and a batch", messages, err)
	}

	body := messages[1].Body
	if want := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, 1), 2); !slices.Equal(body, want) {
		t.Fatalf("the batch has %v, want %v", body, want)
	}
	if &body[0] != &table[len(table)-8-len(body)] {
		t.Error("the batch was copied")
	}
}

func TestTablesAndArrays_RoundTrip(t *testing.T) {
	type level int8
	type fields struct {
		Table   Table
		Pointer *Array[level]
		Any     any
		None    Table
		Zero    Array[bool]
	}

	table := pythonTable(t)
	levels := Array[level]{[]int{2, 1}, []level{-1, 1}}
	for _, want := range []any{
		table, levels, Array[bool]{[]int{2}, []bool{true, false}}, Array[float32]{Data: []float32{1.5}}, Array[uint8]{[]int{3, 0}, []uint8{}},
		fields{Table: table, Pointer: &levels, Any: Array[int]{[]int{1}, []int{7}}}, []any{table, 1},
	} {
		o, err := EncodeLarge(want)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := DecodeValue(o, reflect.TypeOf(want)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %#v, %v, want %#v", got, err, want)
		}
	}

	event := fields{Table: table, Pointer: &levels}
	o, err := EncodeValue(event)
	if err != nil || len(o.Frames) > 0 {
		t.Fatalf("%d frames, %v", len(o.Frames), err)
	}
	if got, err := DecodeValue(o, reflect.TypeOf(event)); err != nil || !reflect.DeepEqual(got, event) {
		t.Errorf("without frames: got %#v, %v", got, err)
	}
}

func TestArray_ZeroCopy(t *testing.T) {
	sent := Array[float64]{[]int{2, 2}, make([]float64, 4)}
	o, err := EncodeLarge(sent)
	if err != nil {
		t.Fatal(err)
	}

	v, err := DecodeValue(o, reflect.TypeOf(sent))
	if got, _ := v.(Array[float64]); err != nil || &got.Data[0] != &sent.Data[0] {
		t.Errorf("the numbers are elsewhere: %v", err)
	}
}

func TestTablesAndArrays_Invalid(t *testing.T) {
	table := pythonTable(t)
	for want, v := range map[string]any{
		"no message marker at byte 0 of 8":      Table("ARROW1\x00\x00"),
		"has no schema":                         table[len(table)-8:],
		"has no end-of-stream marker":           table[:len(table)-8],
		"corrupt or truncated":                  []Table{table[:len(table)-9]},
		"[2 2] does not match its 3 elements":   Array[int]{[]int{2, 2}, []int{1, 2, 3}},
		"[] does not match its 2 elements":      map[string]any{"a": Array[int]{Data: []int{1, 2}}},
		"[-1 -1] does not match its 1 elements": Array[int]{[]int{-1, -1}, []int{1}},
		"65 dimensions, but NumPy allows":       Array[int]{make([]int, 65), nil},
	} {
		err := CheckValue(v)
		if _, lost := errors.AsType[*LostDataError](err); !lost || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestTablesAndArrays_InPickles(t *testing.T) {
	values := readPythonValues(t)
	v, err := DecodeValue(values["arrays in a pickle"], nil)

	want := []any{[]any{1, []any{
		[]any{[]any{0, 12}, []any{1, 13}, []any{2, 14}, []any{3, 15}},
		[]any{[]any{4, 16}, []any{5, 17}, []any{6, 18}, []any{7, 19}},
		[]any{[]any{8, 20}, []any{9, 21}, []any{10, 22}, []any{11, 23}},
	}, []any{0, 2, 4}}}
	if err != nil || !reflect.DeepEqual(v, want) {
		t.Errorf("got %v, %v", v, err)
	}

	v, err = DecodeValue(values["tables in a pickle"], nil)
	list, _ := v.([]any)
	if err != nil || len(list) != 3 || !reflect.DeepEqual(list[1], pythonTable(t)) {
		t.Fatalf("got %v, %v", v, err)
	}
	if column, _ := list[2].(Table); !strings.Contains(string(column), "values") {
		t.Errorf("the array is %#v", list[2])
	}
}
