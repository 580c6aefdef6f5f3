package task

import (
	"encoding/json"
	"math"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// readPythonValues loads values that were written by distributed.protocol.core.dumps with
// to_serialize.
func readPythonValues(t *testing.T) map[string]wire.Opaque {
	t.Helper()

	b, err := os.ReadFile("testdata/pythonvalues.json")
	var frames map[string][][]byte
	if err == nil {
		err = json.Unmarshal(b, &frames)
	}
	if err != nil {
		t.Fatal(err)
	}

	values := map[string]wire.Opaque{}
	for name, f := range frames {
		raw := append([]byte{}, f[0]...)
		raw[len(raw)-1]--
		if len(f) < 2 { // Dask's frame indexes include frame 0
			t.Fatalf("%s has no frames", name)
		}
		values[name] = wire.Opaque{Raw: raw, Frames: f[1:]}
	}

	return values
}

func TestPythonValues_Pickled(t *testing.T) {
	values := readPythonValues(t)
	numbers := make([]int, 50)
	for i := range numbers {
		numbers[i] = i
	}

	for name, want := range map[string]any{
		"bool": true, "int": 7, "negative": -300, "large int": int64(1 << 40), "largest": uint64(math.MaxUint64), "float": 1.5, "text": "größe",
		"bytes": []byte("abc"), "list": []float64{1, 2.5}, "tuple": []any{1, "a", nil}, "dict": map[string]any{"a": 1, "b": []any{2, 3}},
		"dict by number": map[int]string{1: "x"}, "long list": numbers, "nested": [][]int{{1, 2}, {3}}, "numbers of numpy": []any{2.5, -4, true},
		"array": []float64{0, 1, 2, 3}, "matrix": [][]int32{{0, 1, 2}, {3, 4, 5}}, "transposed": [][]int64{{0, 3}, {1, 4}, {2, 5}},
		"repeated": [][]float32{{2, 2}, {2, 2}}, "every second": []int64{0, 2, 4}, "bools": []bool{true, false}, "no dimension": []float64{3},
	} {
		if got, err := DecodeValue(values[name], reflect.TypeOf(want)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %#v, %v", name, got, err)
		}
	}

	for name, want := range map[string]any{
		"None":  nil,
		"int":   7,
		"list":  []any{1.0, 2.5},
		"dict":  map[string]any{"a": 1, "b": []any{2, 3}},
		"array": []float64{0, 1, 2, 3},
	} {
		if got, err := DecodeValue(values[name], nil); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s without a type: %#v, %v", name, got, err)
		}
	}

	if got, err := DecodeValue(values["int"], reflect.TypeFor[float64]()); err != nil || got != 7.0 {
		t.Errorf("an int as a float64: %v, %v", got, err)
	}
}

func TestPythonValues_ErrorsIdentifyObject(t *testing.T) {
	values := readPythonValues(t)
	for name, want := range map[string]string{
		"set":                 "set",
		"date":                "datetime.date",
		"complex array":       "<c16",
		"texts of numpy":      "<U1",
		"object":              "collections.OrderedDict",
		"objects in an array": "Python objects",
	} {
		_, err := DecodeValue(values[name], nil)
		if err == nil || !strings.Contains(err.Error(), "Python object that Go cannot read") ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPythonValues_Corrupt(t *testing.T) {
	for name, v := range readPythonValues(t) {
		for f := range v.Frames {
			for i := range v.Frames[f] {
				frames := append([][]byte{}, v.Frames...)
				frames[f] = append([]byte{}, v.Frames[f]...)
				frames[f][i] ^= 0x55
				_, _ = DecodeValue(wire.Opaque{Raw: v.Raw, Frames: frames}, nil) // must not panic

				frames[f] = v.Frames[f][:i]
				if _, err := DecodeValue(wire.Opaque{Raw: v.Raw, Frames: frames}, nil); err == nil &&
					!strings.Contains(name, "bytes") {
					t.Errorf("%s with %d of %d bytes of frame %d is read", name, i, len(v.Frames[f]), f)
				}
			}
		}
	}
}
