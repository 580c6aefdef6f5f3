package task

import (
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

type (
	count  int
	ratio  float64
	title  string
	counts []int
	labels map[string]int
	place  struct{ X, Y int }
	corner struct{ X, Y int }
	family struct{ Children []*family }
)

func (c counts) String() string { return fmt.Sprint([]int(c)) }
func (c count) String() string  { return fmt.Sprint(int(c)) }

// samples returns values of many types. The numbers are chosen not to fit in other
// numeric types.
func samples() []any {
	nine := 9
	list := []any{
		"nine", title("nine"), true, []byte("ab"), []int{1}, []int64{1}, []float64{1}, []string{"a"}, counts{1}, [1]int{1}, [2]int{1, 2},
		[][]int{{1}}, []any{1}, []any{"a"}, []any{[]any{1}}, []any{[]byte("a")}, []any{9.0}, []any{300}, []any{2.5},
		[]any{place{1, 2}}, []any{&place{1, 2}}, map[string]int{"a": 1}, map[string]any{"X": 1}, map[int]int{1: 1},
		labels{"a": 1}, place{1, 2}, corner{1, 2}, &place{1, 2}, &nine, struct{ X, Y int }{1, 2}, []place{{1, 2}}, []*place{{1, 2}},
		family{}, time.Unix(1, 0).UTC(), []time.Duration{1},
	}

	for _, typ := range []reflect.Type{
		reflect.TypeFor[int](), reflect.TypeFor[int8](), reflect.TypeFor[int16](), reflect.TypeFor[int32](), reflect.TypeFor[int64](),
		reflect.TypeFor[uint](), reflect.TypeFor[uint8](), reflect.TypeFor[uint16](), reflect.TypeFor[uint32](), reflect.TypeFor[uint64](),
		reflect.TypeFor[float32](), reflect.TypeFor[float64](), reflect.TypeFor[count](), reflect.TypeFor[ratio](), reflect.TypeFor[time.Duration](),
	} {
		for _, n := range []any{9, -9, 1 << 7, 1 << 8, 1 << 15, 1 << 16, 1<<24 + 1, 1 << 31, 1 << 32, 1<<52 + 1, uint64(1) << 63, 0.5, 0.1} {
			if v, err := convert(reflect.ValueOf(n), typ); err == nil {
				list = append(list, v)
			}
		}
	}

	return list
}

// arrives passes the result v to a task that expects typ, either in-process or encoded,
// and returns the error.
func arrives(t *testing.T, v any, typ reflect.Type, encoded bool) error {
	t.Helper()

	o := wire.Opaque{Ref: v}
	if encoded {
		var err error
		if o, err = EncodeLarge(v); err != nil {
			t.Fatal(err)
		}
	}

	got, err := DecodeValue(o, typ)
	if err == nil && reflect.TypeOf(got) != typ {
		return fmt.Errorf("is a %T", got)
	}
	return err
}

func TestFutureTypes_RejectIncompatible(t *testing.T) {
	type pair struct{ have, want reflect.Type }
	arrived := map[pair]int{}
	failed := map[pair]int{}
	for _, v := range samples() {
		for _, w := range samples() {
			p := pair{reflect.TypeOf(v), reflect.TypeOf(w)}
			here := arrives(t, v, p.want, false)
			elsewhere := arrives(t, v, p.want, true)
			if here == nil && elsewhere != nil {
				t.Errorf("%s %v becomes %s in its own process, but not in another one: %v", p.have, v, p.want, elsewhere)
			}
			if here != nil && elsewhere == nil && strings.Contains(here.Error(), "does not fit in") {
				t.Errorf("%s %v becomes another %s in another process: %v", p.have, v, p.want, here)
			}

			if here == nil {
				arrived[p]++
			} else {
				failed[p]++
			}
		}
	}

	if len(arrived) < 200 {
		t.Errorf("only %d pairs of types fit", len(arrived))
	}

	for _, v := range samples() {
		for _, w := range samples() {
			p := pair{reflect.TypeOf(v), reflect.TypeOf(w)}
			refused := checkFutureType(p.have, p.want) != nil
			if refused != (arrived[p] == 0) {
				t.Errorf("a future of %s for %s is refused: %v; but %d values arrive and %d do not",
					p.have, p.want, refused, arrived[p], failed[p])
			}
			if p.have.Kind() == reflect.Slice && p.have.Elem().Kind() == reflect.Interface {
				continue // the element types are unknown
			}

			if doubtful := arrived[p] > 0 && conversionMayFail(p.have, p.want); doubtful != (arrived[p] > 0 && failed[p] > 0) {
				t.Errorf("a future of %s may not fit %s: %v; but %d values arrive and %d do not",
					p.have, p.want, doubtful, arrived[p], failed[p])
			}
		}
	}
}

func TestFutureTypes_Interfaces(t *testing.T) {
	for _, c := range []struct {
		have, want reflect.Type
		refused    bool
	}{
		{reflect.TypeFor[any](), reflect.TypeFor[int](), false},
		{reflect.TypeFor[any](), reflect.TypeFor[*place](), false},
		{reflect.TypeFor[int](), reflect.TypeFor[any](), false},
		{reflect.TypeFor[fmt.Stringer](), reflect.TypeFor[count](), false},
		{reflect.TypeFor[fmt.Stringer](), reflect.TypeFor[int](), false},   // may hold a count
		{reflect.TypeFor[fmt.Stringer](), reflect.TypeFor[[]int](), false}, // may hold counts
		{reflect.TypeFor[fmt.Stringer](), reflect.TypeFor[any](), false},
		{reflect.TypeFor[fmt.Stringer](), reflect.TypeFor[error](), false},
		{reflect.TypeFor[fmt.Stringer](), reflect.TypeFor[place](), true},
		{reflect.TypeFor[fmt.Stringer](), reflect.TypeFor[string](), true},
		{reflect.TypeFor[error](), reflect.TypeFor[*place](), true},
		{reflect.TypeFor[error](), reflect.TypeFor[bool](), true},
		{reflect.TypeFor[[]error](), reflect.TypeFor[[]string](), true},
		{reflect.TypeFor[[]fmt.Stringer](), reflect.TypeFor[[]int](), false},
		{nil, reflect.TypeFor[int](), false}, // result of a program in another language
	} {
		if err := checkFutureType(c.have, c.want); (err != nil) != c.refused {
			t.Errorf("a future of %v for %v: %v", c.have, c.want, err)
		}
	}
}

func TestFutureTypes_Nested(t *testing.T) {
	text := refTo[string]("a")
	number := refTo[int]("b")
	var none *ref
	for _, c := range []struct {
		fn   any
		args []any
		want string // "" if the call is valid
	}{
		{func(...int) {}, []any{1, text}, "argument 2 of \"f\", func(...int): value is a future of string"},
		{func(...int) {}, []any{refTo[[]int]("l")}, "is a future of []int, expected int"},
		{func([]int) {}, []any{refTo[place]("p")}, "is a future of task.place, expected []int"},
		{func([]int) {}, []any{refTo[[]any]("l")}, ""},
		{func(map[string]int) {}, []any{map[string]*ref{"x": text}}, "value of key x is a future of string"},
		{func(map[string][]int) {}, []any{map[string][]*ref{"x": {number, text}}}, "element 1 is a future of string"},
		{func([1]int) {}, []any{[1]*ref{text}}, "element 0 is a future of string"},
		{func(any) {}, []any{[]any{text, number}}, ""},
		{func(int) {}, []any{none}, "nil"},
		{func([]int) {}, []any{[]*ref{none}}, "element 0 is a nil future"},
		{func([]int) {}, []any{[]typed[int]{}}, ""},
		{func(map[string]int) {}, []any{map[string]typed[int]{}}, ""},
		{func([]int) {}, []any{[]typed[string]{}}, "is a future of string, expected int"},
		{func(map[string]int) {}, []any{map[string]typed[string]{}}, "is a future of string, expected int"},
	} {
		_, err := mustAdd(t, "f", c.fn).NewCall(c.args...)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("NewCall(%v) of %T = %v, wants %q", c.args, c.fn, err, c.want)
		}
	}
}

// typed is a future with a static result type, like the futures in the public API.
type typed[R any] struct{}

func (typed[R]) TaskKey() wire.Key      { return "\xa1t" }
func (typed[R]) TaskType() reflect.Type { return reflect.TypeFor[R]() }

func TestFutureTypes_EmptyList(t *testing.T) {
	f := mustAdd(t, "f", func(xs []int, m map[string]int) int { return len(xs) + len(m) })
	for _, encode := range []bool{false, true} {
		if got, err := run(t, f, encode, nil, []typed[int]{}, map[string]typed[int](nil)); got != 0 || err != nil {
			t.Errorf("encoded %v: %v, %v", encode, got, err)
		}
	}
}

func TestFutureTypes_PossibleMismatches(t *testing.T) {
	for _, c := range []struct {
		fn   any
		arg  any
		want Mismatch // zero for no mismatch
	}{
		{func(int) {}, refTo[int]("a"), Mismatch{}},
		{func(int) {}, refTo[any]("a"), Mismatch{}},
		{func(any) {}, refTo[float64]("a"), Mismatch{}},
		{func(float64) {}, refTo[int]("a"), Mismatch{}},
		{func(int) {}, refTo[float64]("a"), Mismatch{0, reflect.TypeFor[float64](), reflect.TypeFor[int]()}},
		{func(int) {}, refTo[slog.Level]("a"), Mismatch{0, reflect.TypeFor[slog.Level](), reflect.TypeFor[int]()}},
		{func([]byte) {}, refTo[net.IP]("a"), Mismatch{0, reflect.TypeFor[net.IP](), reflect.TypeFor[[]byte]()}},
		{func([]uint) {}, []any{1, refTo[int]("a")}, Mismatch{0, reflect.TypeFor[int](), reflect.TypeFor[uint]()}},
		{func(map[string][]int8) {}, map[string][]typed[int]{"a": {{}, {}}}, Mismatch{0, reflect.TypeFor[int](), reflect.TypeFor[int8]()}},
		{func(...int) {}, refTo[float64]("a"), Mismatch{0, reflect.TypeFor[float64](), reflect.TypeFor[int]()}},
	} {
		f := mustAdd(t, "f", c.fn)
		if _, err := f.NewCall(c.arg); err != nil {
			t.Error(err)
		}

		found := f.Mismatches([]any{c.arg})
		if (c.want == (Mismatch{}) && len(found) == 0) || (len(found) == 1 && found[0] == c.want) {
			continue
		}
		t.Errorf("%T with %v: %v, want %v", c.fn, c.arg, found, c.want)
	}
}

func TestDecode_NoNumberTruncation(t *testing.T) {
	for _, c := range []struct {
		v    any
		want any // nil if the value does not fit
		typ  reflect.Type
	}{
		{9.0, 9, reflect.TypeFor[int]()},
		{9, 9.0, reflect.TypeFor[float64]()},
		{9.0, int8(9), reflect.TypeFor[int8]()},
		{0.5, float32(0.5), reflect.TypeFor[float32]()},
		{float32(0.5), 0.5, reflect.TypeFor[float64]()},
		{300, nil, reflect.TypeFor[int8]()},
		{-1, nil, reflect.TypeFor[uint]()},
		{2.5, nil, reflect.TypeFor[int]()},
		{0.1, nil, reflect.TypeFor[float32]()},
	} {
		o, err := EncodeLarge(c.v)
		if err != nil {
			t.Fatal(err)
		}

		got, err := DecodeValue(o, c.typ)
		if got != c.want || (err == nil) != (c.want != nil) || (err != nil && !strings.Contains(err.Error(), "does not fit in")) {
			t.Errorf("%T %v as %s = %v, %v, want %v", c.v, c.v, c.typ, got, err, c.want)
		}
	}
}

func TestDecode_RejectsDeepLists(t *testing.T) {
	deep := []byte(strings.Repeat("\x91", 10_000_000) + "\xc0")
	for _, typ := range []reflect.Type{reflect.TypeFor[int](), reflect.TypeFor[[]int](), reflect.TypeFor[[]any](), reflect.TypeFor[any]()} {
		if _, err := DecodeValue(wire.Opaque{Raw: deep}, typ); err == nil || !strings.Contains(err.Error(), "nested deeper") {
			t.Errorf("as %s: %v", typ, err)
		}
	}
}
