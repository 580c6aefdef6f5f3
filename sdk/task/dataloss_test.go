package task

import (
	"errors"
	"math/big"
	"net/netip"
	"net/url"
	"reflect"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/gdask/gdask/sdk/helper/testing/randomvalues"
)

type (
	secretive struct {
		Name string
		age  int
	}
	base    struct{ A int }
	derived struct {
		base // its fields are flattened into derived
		B    int
	}
	guarded struct {
		N  int
		mu sync.Mutex
		_  [4]byte
	}
	cached struct {
		N    int
		memo map[int]int `msgpack:"-"`
	}
	stamped struct {
		time.Time
		Label string
	}
	stampedOnly struct{ time.Time }
	ownText     struct{ text string }
	ownMsgpack  struct{ text string }
	ownOverride struct {
		time.Time
		Label string
	}
	shape  interface{ Area() float64 }
	circle struct{ R float64 }
	scene  struct{ Shapes []shape }
	failed struct{ Err error }
	ring   struct {
		N    int
		Next *ring
	}
	callback struct{ F func() }
)

func (o ownText) MarshalText() ([]byte, error) { return []byte(o.text), nil }
func (o *ownText) UnmarshalText(b []byte) error {
	o.text = string(b)
	return nil
}
func (o *ownMsgpack) EncodeMsgpack(e *msgpack.Encoder) error { return e.EncodeString(o.text) }
func (o *ownMsgpack) DecodeMsgpack(d *msgpack.Decoder) (e error) {
	o.text, e = d.DecodeString()
	return e
}
func (o ownOverride) MarshalBinary() ([]byte, error) { return []byte(o.Label), nil }
func (o *ownOverride) UnmarshalBinary(b []byte) error {
	o.Label = string(b)
	return nil
}
func (c circle) Area() float64 { return c.R }

// TestDataLoss_AcceptsLosslessValues checks that values accepted by CheckValue arrive intact.
func TestDataLoss_AcceptsLosslessValues(t *testing.T) {
	link := url.URL{Scheme: "http", Host: "x"}
	used := &guarded{}

	used.mu.Lock()
	used.N = 4
	used.mu.Unlock()

	for _, v := range []any{
		base{1}, derived{base{1}, 2}, []derived{{base{1}, 2}}, map[string]*derived{"a": {B: 3}}, used, cached{N: 5, memo: nil},
		time.Unix(5, 0), stampedOnly{time.Unix(6, 0).UTC()}, link, &link, *big.NewInt(1 << 60), netip.MustParseAddr("::1"),
		ownText{"t"}, []ownText{{"t"}}, ownMsgpack{"m"}, ownOverride{Label: "o"},
		failed{errors.New("text")}, scene{}, &ring{1, &ring{2, nil}}, struct{}{}, [2]int8{1, 2},
	} {
		o, err := EncodeValue(v)
		if err != nil {
			t.Errorf("%T: %v", v, err)
			continue
		}

		got, err := DecodeValue(o, reflect.TypeOf(v))
		if err != nil || !reflect.DeepEqual(got, v) {
			t.Errorf("%T: %#v became %#v, %v", v, v, got, err)
		}
	}
}

func TestDataLoss_RejectsValues(t *testing.T) {
	cycle := &ring{N: 1}
	cycle.Next = cycle

	hidden := "field age of task.secretive is not exported; export it, tag it `msgpack:\"-\"` to omit it, " +
		"or implement MarshalBinary and UnmarshalBinary for task.secretive"
	for _, k := range []struct {
		v    any
		text string
	}{
		{secretive{"a", 1}, hidden}, {&secretive{}, hidden}, {[]secretive{}, hidden}, {map[string][]*secretive{}, hidden},
		{map[secretive]int{}, hidden}, {struct{ In secretive }{}, hidden}, {[]any{1, "x", secretive{}}, hidden},
		{map[string]any{"k": &secretive{}}, hidden}, {struct{ V any }{[]any{secretive{}}}, hidden},
		{errors.New("x"), "field s of errors.errorString is not exported"},
		{regexp.Regexp{}, ""}, // has MarshalText
		{stamped{time.Now(), "l"}, "task.stamped inherits MarshalBinary from its embedded Time, which omits field Label"},
		{scene{[]shape{circle{1}}}, "it holds a task.circle in the interface task.shape"},
		{cycle, "it is cyclic"}, {callback{}, "field F of task.callback is a func(), which cannot be serialized"},
		{complex(1, 2), "complex128"}, {map[*int]string{}, "the keys of a map[*int]string contain pointers"},
		{map[any]int{new(int): 1}, "a key of a map[interface {}]int contains a pointer"}, {randomvalues.Clash{}, `fields A and B have the same encoded name "x"`},
		{struct{ V any }{make(chan int)}, "field V of struct { V interface {} }: a chan int cannot be serialized"},
	} {
		err := CheckValue(k.v)
		if k.text == "" {
			if err != nil {
				t.Errorf("%T: %v", k.v, err)
			}
			continue
		}

		if _, ok := errors.AsType[*LostDataError](err); !ok || !strings.Contains(err.Error(), k.text) {
			t.Errorf("%T: got %v, want %s", k.v, err, k.text)
		}
	}
}

// TestDataLoss_RejectsArgumentsAndResults also covers parameters and results
// of type any.
func TestDataLoss_RejectsArgumentsAndResults(t *testing.T) {
	f := mustAdd(t, "f", func(int, secretive, ...any) any { return nil })
	for _, args := range [][]any{{1, secretive{}}, {1, refTo[secretive]("a"), 1, secretive{}}, {1, refTo[secretive]("a"), []any{refTo[int]("b"), secretive{}}}} {
		_, err := f.NewCall(args...)
		if _, ok := errors.AsType[*LostDataError](err); !ok ||
			!strings.Contains(err.Error(), `of "f": cannot send a task.secretive`) {
			t.Errorf("%v: %v", args, err)
		}
	}

	if _, err := f.NewCall(1, refTo[secretive]("a"), 2, []any{refTo[int]("b"), "x"}); err != nil {
		t.Error(err)
	}
	if err := f.CheckResult(secretive{}); err == nil || !strings.Contains(err.Error(), `result of "f"`) {
		t.Error(err)
	}
	if err := f.CheckResult([]any{1}); err != nil {
		t.Error(err)
	}
}

func BenchmarkCheckValue(b *testing.B) {
	for name, v := range map[string]any{"struct": derived{}, "any": map[string]any{"a": 1, "b": []any{1, 2}}} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if err := CheckValue(v); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
