package task

import (
	"bytes"
	"math/big"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/testing/randomvalues"
	"github.com/gdask/gdask/sdk/internal/warnings"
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

type sharedPart struct {
	Count int
	Data  []byte
}

type partHolder struct {
	Part    *sharedPart
	Count   *int // may have the address of Part
	Big     *big.Int
	Dynamic any
}

func TestClone_KeepsSharedPointers(t *testing.T) {
	part := &sharedPart{Count: 1, Data: []byte{2}}
	holder := partHolder{Part: part, Count: &part.Count, Big: big.NewInt(3), Dynamic: part}
	original := map[string][]partHolder{"a": {holder, holder}, "b": {holder}}

	clone, err := Clone(original)
	if err != nil || !reflect.DeepEqual(clone, original) {
		t.Fatalf("got %v, %v", clone, err)
	}

	first := clone["a"][0]
	if first != clone["a"][1] || first != clone["b"][0] || first.Dynamic != any(first.Part) {
		t.Errorf("the pointers differ: %v", clone)
	}
	if first.Part == part || first.Count == holder.Count || first.Big == holder.Big || &first.Part.Data[0] == &part.Data[0] {
		t.Error("the copy points into the original")
	}
}

func TestClone_ShortSlicesDoNotOverlap(t *testing.T) {
	var original [][]byte
	for n := range 600 {
		original = append(original, bytes.Repeat([]byte{byte(n)}, n))
	}

	clone, err := Clone(original)
	for i := range clone {
		_ = append(clone[i], make([]byte, 16)...)
	}
	if err != nil || !reflect.DeepEqual(clone, original) {
		t.Errorf("the copy differs: %v", err)
	}
}

func TestClone_KeepsPointersVisibleToTheCollector(t *testing.T) {
	type row struct{ Names [1]string }
	for _, typ := range []reflect.Type{reflect.TypeFor[[]string](), reflect.TypeFor[[]row](), reflect.TypeFor[[]error]()} {
		plan := copyPlanOf(typ)
		plan.compile()
		if plan.isFlat {
			t.Errorf("a %s would be copied to memory without pointers", typ)
		}
	}
}

// collectWarnings returns a function that returns and forgets the warnings so far.
func collectWarnings(t *testing.T) (take func() string) {
	var lines string
	t.Cleanup(warnings.Forward(func(line string) error {
		lines += line + "\n"
		return nil
	}))

	return func() string {
		defer func() { lines = "" }()
		return lines
	}
}

func TestEncode_WarnsOnceOfSharedPointers(t *testing.T) {
	take := collectWarnings(t)
	type product struct{ Price int }
	one, other := &product{1}, &product{1}

	for _, c := range []struct {
		value any
		want  int
	}{
		{[]*product{one, other, nil, nil}, 0},
		{[]*struct{}{{}, {}}, 0},
		{[]*product{one, other, one, other}, 1},
		{[]*product{one, one}, 0},
	} {
		e := encoder{notes: true}
		if err := e.valueAs(c.value, reflect.TypeOf(c.value)); err != nil {
			t.Fatal(err)
		}
		if got := take(); strings.Count(got, "several pointers to the same task.product") != c.want || strings.Count(got, "\n") != c.want {
			t.Errorf("%v: got %q, want %d warnings", c.value, got, c.want)
		}
	}
}

func TestDecode_WarnsOfAZoneThatTheProcessHasNotUsed(t *testing.T) {
	take := collectWarnings(t)
	own, err := time.LoadLocation("Pacific/Apia")
	if err != nil {
		t.Fatal(err)
	}

	made := time.Now().In(own)
	_, _ = Clone(made)
	if received, err := inZone(made, zoneOf(made)); received != made || err != nil || take() != "" {
		t.Errorf("got %v, %v, or a warning", received, err)
	}

	for _, want := range []int{1, 0} {
		_, err := inZone(made, "Pacific/Fiji")
		if got := take(); err != nil || strings.Count(got, "zone Pacific/Fiji") != want {
			t.Errorf("got %q, %v, want %d warnings", got, err, want)
		}
	}
}
