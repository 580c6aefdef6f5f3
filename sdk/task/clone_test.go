package task

import (
	"math/big"
	"reflect"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/testing/randomvalues"
)

// erase overwrites everything that can be changed through v.
func erase(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if v.Type() != errType {
			erase(v.Elem())
		}
	case reflect.Slice, reflect.Array, reflect.Map:
		for _, elem := range v.Seq2() {
			erase(elem)
		}
		if v.Kind() == reflect.Map {
			v.Clear()
		}
	case reflect.Struct:
		for f, field := range v.Fields() {
			if f.IsExported() {
				erase(field)
			}
		}
	}

	if v.CanSet() {
		v.SetZero()
	}
}

func isSame[T any](a, b T) bool {
	return randomvalues.Same(reflect.ValueOf(&a).Elem(), reflect.ValueOf(&b).Elem())
}

func TestClone_RandomValues(t *testing.T) {
	for seed := *randomFirst; seed < *randomFirst+*randomCount; seed++ {
		v := randomvalues.New(seed).Value()
		if CheckValue(v) != nil {
			continue
		}

		clone, err := Clone(v)
		if err != nil || !isSame(v, clone) {
			t.Fatalf("seed %d: the clone of a %T differs; error: %v", seed, v, err)
		}

		erase(reflect.ValueOf(clone))
		if !isSame(v, randomvalues.New(seed).Value()) {
			t.Fatalf("seed %d: erasing the clone of a %T changed the original", seed, v)
		}
	}
}

func TestClone_ClearsOmittedFields(t *testing.T) {
	type cached struct {
		N     int
		Hits  int         `msgpack:"-"`
		cache map[int]int `msgpack:"-"`
	}

	got, err := Clone([]cached{{1, 2, map[int]int{3: 4}}})
	if want := []cached{{N: 1}}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}

func TestRows_RandomValues(t *testing.T) {
	checkRows[string](t)
	checkRows[struct{}](t)
	checkRows[time.Time](t)
	checkRows[big.Int](t)
	checkRows[*randomvalues.Order](t)
	checkRows[randomvalues.Order](t)
	checkRows[randomvalues.Tuple](t)
	checkRows[struct {
		From, To time.Time
		N        int8
		Name     string
		Code     randomvalues.Code
		Times    map[string][]*time.Time
		Other    any
	}](t)
}

func checkRows[T any](t *testing.T) {
	t.Helper()

	for _, n := range []int{0, 1, 300} {
		g := randomvalues.Of[T](uint64(n))
		rows := Rows[T]{}
		for range n {
			if row := g.Value().(T); CheckValue(row) == nil {
				rows = append(rows, row)
			}
		}

		encoded, err := EncodeLarge(rows)
		if err != nil {
			t.Fatal(err)
		}
		got, err := DecodeValue(encoded, reflect.TypeOf(rows))
		if err != nil || !isSame[any](rows, got) {
			t.Errorf("%d rows of a %T changed; error: %v", n, rows, err)
		}
	}
}
