package task

import (
	"reflect"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

type order struct {
	Name  string
	Parts any `msgpack:"parts"`
}

// A caller that only knows a function's name can call it regardless of its signature.
func TestDeclare_CallByName(t *testing.T) {
	reg := NewRegistry()
	for name, fn := range map[string]any{
		"scale":   func(x []float64, by float64) float64 { return x[0] * by },
		"order":   func(o order) any { return []any{o.Name, o.Parts} },
		"join":    strings.Join,
		"half":    func(n int) int { return n / 2 },
		"longest": func(rows [][]int) int { return len(rows[1]) * rows[0][0] / 2 },
	} {
		if err := reg.Register(name, fn); err != nil {
			t.Fatal(err)
		}
	}

	two := refTo[int]("2")
	results := map[wire.Key]any{two.TaskKey(): 2}
	fetch := func(k wire.Key, t reflect.Type) (any, error) { return asType(results[k], t) }
	for _, c := range []struct {
		name string
		args []any
		want any
	}{
		{"scale", []any{[]float64{1.5}, 2}, 3.0}, // int for a float64 parameter, as a typed call allows
		{"scale", []any{[]float64{1.5}, two}, 3.0},
		{"order", []any{order{"a", two}}, []any{"a", 2}},
		{"join", []any{[]string{"a", "b"}, "-"}, "a-b"},
		{"longest", []any{[][]*ref{{two}, {two, two}}}, 2},
		{"half", []any{4.0}, 2}, // float64 for an int parameter
		{"half", []any{4.5}, "4.5, which does not fit in int"},
		{"join", []any{1, "-"}, "argument 1"},
		{"join", []any{[]string{"a"}}, "takes 2 arguments, got 1"},
		{"none", nil, "none"},
	} {
		f, err := DeclareName(c.name, reflect.TypeFor[any]())
		if err != nil {
			t.Fatal(err)
		}

		call, err := f.NewCall(c.args...)
		if err != nil {
			t.Errorf("%s%v: %v", c.name, c.args, err)
			continue
		}

		encoded, err := call.Encode()
		if err != nil {
			t.Fatal(err)
		}

		decoded, err := DecodeCall(encoded)
		if err != nil {
			t.Fatal(err)
		}

		for way, call := range map[string]*Call{"in one process": call, "encoded": decoded} {
			got, err := func() (any, error) {
				f, err := reg.Resolve(call)
				if err != nil {
					return nil, err
				}

				args, err := f.Bind(call, fetch)
				if err != nil {
					return nil, err
				}
				return f.Invoke(t.Context(), args)
			}()

			if text, _ := c.want.(string); err != nil && text != "" && strings.Contains(err.Error(), text) {
				continue
			}
			if err != nil || !reflect.DeepEqual(got, c.want) {
				t.Errorf("%s%v %s: %#v, %v, want %#v", c.name, c.args, way, got, err, c.want)
			}
		}
	}
}

// Functions that do not know a struct type, such as Python functions, receive a map keyed
// by the encoded field names.
func TestDeclare_FutureFieldsUseEncodedNames(t *testing.T) {
	f := mustAdd(t, "f", func(any) {})
	named, err := DeclareName("f", reflect.TypeFor[any]())
	if err != nil {
		t.Fatal(err)
	}

	call, err := named.NewCall(order{"a", refTo[int]("2")})
	if err != nil {
		t.Fatal(err)
	}

	encoded, err := call.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if call, err = DecodeCall(encoded); err != nil {
		t.Fatal(err)
	}

	args, err := f.Bind(call, func(wire.Key, reflect.Type) (any, error) { return 2, nil })
	if want := []any{map[string]any{"Name": "a", "parts": 2}}; err != nil || !reflect.DeepEqual(args, want) {
		t.Errorf("got %v, %v, want %v", args, err, want)
	}
}
