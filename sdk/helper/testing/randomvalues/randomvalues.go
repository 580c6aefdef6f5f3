// Package randomvalues generates values of random types for serialization tests. The same
// seed yields the same types in every process.
package randomvalues

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"
)

// Generator generates values of one random type.
type Generator struct {
	Type reflect.Type

	// Refused is true if the type contains something that cannot be serialized.
	Refused bool

	types, values *rand.Rand
}

// Of returns a Generator for values of type T.
func Of[T any](seed uint64) *Generator {
	g := New(seed)
	g.Type = reflect.TypeFor[T]()
	g.Refused = false
	return g
}

// New returns the Generator for seed.
func New(seed uint64) *Generator {
	g := &Generator{types: rand.New(rand.NewPCG(seed, 1)), values: rand.New(rand.NewPCG(seed, 2))}
	g.Type = g.newType(4)
	return g
}

// The types below have methods, tags and embedded structs, which package reflect cannot
// generate.

// Level has a marshaler but no unmarshaler.
type Level int

// Code has both a marshaler and an unmarshaler.
type Code string

// Packed has a marshaler and an unmarshaler with pointer receivers.
type Packed struct{ text string }

// Base is embedded in Order.
type Base struct{ ID, Name string }

// Timed embeds time.Time and inherits its methods.
type Timed struct{ time.Time }

// Order has a Name field that shadows the one in Base.
type Order struct {
	Base
	*Extra
	Name  string
	Lines []Line `msgpack:"l"`
	Note  *string
	Some  []int          `msgpack:",omitempty"`
	More  map[string]any `msgpack:"m,omitempty"`
	Cache int            `msgpack:"-"`
}

// Extra is embedded as a pointer, which may be nil.
type Extra struct{ Tags []string }

// Line is a line item in an Order.
type Line struct{ Price float64 }

// Tuple is encoded as a msgpack array.
type Tuple struct {
	_msgpack struct{} `msgpack:",as_array"` //nolint:unused // only the tag matters
	A        int8
	B        any
}

// Tree is a recursive type.
type Tree struct {
	Left, Right *Tree
	Value       any
}

// Hidden cannot be serialized.
type Hidden struct{ secret int } //nolint:unused // exists only to be rejected

// Clash has two fields with the same encoded name.
type Clash struct {
	A int `msgpack:"x"`
	B int `msgpack:"x"`
}

// Envelope embeds a protobuf message.
type Envelope struct {
	*structpb.Value
	Sender string
}

// Boxed has only JSON methods.
type Boxed[T any] struct{ value T }

// MarshalJSON implements json.Marshaler.
func (b Boxed[T]) MarshalJSON() ([]byte, error) { return json.Marshal(b.value) }

// UnmarshalJSON implements json.Unmarshaler.
func (b *Boxed[T]) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &b.value) }

// MarshalText implements encoding.TextMarshaler. There is deliberately no UnmarshalText.
func (l Level) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "level %d", int(l)), nil }

// MarshalText implements encoding.TextMarshaler.
func (c Code) MarshalText() ([]byte, error) { return []byte("code " + c), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (c *Code) UnmarshalText(b []byte) error {
	text, ok := strings.CutPrefix(string(b), "code ")
	*c = Code(text)
	if !ok {
		return errors.New("not a code")
	}
	return nil
}

// MarshalBinary implements encoding.BinaryMarshaler.
func (p *Packed) MarshalBinary() ([]byte, error) { return []byte(p.text), nil }

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (p *Packed) UnmarshalBinary(b []byte) error {
	p.text = string(b)
	return nil
}

var named = []reflect.Type{
	reflect.TypeFor[time.Time](), reflect.TypeFor[time.Time](), reflect.TypeFor[time.Duration](),
	reflect.TypeFor[json.RawMessage](), reflect.TypeFor[json.Number](),
	reflect.TypeFor[sql.NullString](), reflect.TypeFor[sql.Null[int16]](), reflect.TypeFor[sql.NullTime](),
	reflect.TypeFor[netip.Addr](), reflect.TypeFor[netip.Prefix](),
	reflect.TypeFor[net.IP](), reflect.TypeFor[net.IPNet](), reflect.TypeFor[url.URL](),
	reflect.TypeFor[big.Int](), reflect.TypeFor[big.Float](), reflect.TypeFor[big.Rat](),
	reflect.TypeFor[Level](), reflect.TypeFor[Code](), reflect.TypeFor[Packed](),
	reflect.TypeFor[Timed](), reflect.TypeFor[Order](), reflect.TypeFor[Tuple](),
	reflect.TypeFor[Tree](), reflect.TypeFor[error](),
	reflect.TypeFor[*structpb.Value](), reflect.TypeFor[Envelope](), reflect.TypeFor[Boxed[string]](),
}

var refused = []reflect.Type{
	reflect.TypeFor[complex128](), reflect.TypeFor[chan int](), reflect.TypeFor[func()](),
	reflect.TypeFor[uintptr](), reflect.TypeFor[Hidden](),
	reflect.TypeFor[Clash](), reflect.TypeFor[atomic.Int64](), reflect.TypeFor[map[*int]int](),
	reflect.TypeFor[fmt.Stringer](),
}

var basic = []reflect.Type{
	reflect.TypeFor[bool](), reflect.TypeFor[string](), reflect.TypeFor[float32](), reflect.TypeFor[float64](),
	reflect.TypeFor[int](), reflect.TypeFor[int8](), reflect.TypeFor[int16](),
	reflect.TypeFor[int32](), reflect.TypeFor[int64](),
	reflect.TypeFor[uint](), reflect.TypeFor[uint8](), reflect.TypeFor[uint16](),
	reflect.TypeFor[uint32](), reflect.TypeFor[uint64](),
	reflect.TypeFor[[]byte](),
}

func pick[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

func (g *Generator) newType(depth int) reflect.Type {
	if depth == 0 {
		return pick(g.types, basic)
	}

	switch g.types.IntN(12) {
	case 0, 1:
		return reflect.SliceOf(g.newType(depth - 1))
	case 2:
		return reflect.ArrayOf(g.types.IntN(4), g.newType(depth-1))
	case 3:
		return reflect.MapOf(g.newKey(), g.newType(depth-1))
	case 4:
		return reflect.PointerTo(g.newType(depth - 1))
	case 5, 6:
		fields := make([]reflect.StructField, g.types.IntN(5))
		for i := range fields {
			fields[i] = reflect.StructField{Name: string(rune('A' + i)), Type: g.newType(depth - 1)}
		}
		return reflect.StructOf(fields)
	case 7, 8:
		return pick(g.types, named)
	case 9:
		return reflect.TypeFor[any]()
	case 10:
		if g.types.IntN(8) == 0 {
			g.Refused = true
			return pick(g.types, refused)
		}
	}

	return pick(g.types, basic)
}

func (g *Generator) newKey() reflect.Type {
	return pick(g.types, []reflect.Type{
		reflect.TypeFor[string](), reflect.TypeFor[int](), reflect.TypeFor[uint64](), reflect.TypeFor[bool](),
		reflect.TypeFor[float64](), reflect.TypeFor[time.Time](),
		reflect.TypeFor[Code](), reflect.TypeFor[Level](), reflect.TypeFor[netip.Addr](),
		reflect.TypeFor[Base](), reflect.TypeFor[[2]int8](), reflect.TypeFor[any](), reflect.TypeFor[Boxed[string]](),
	})
}

// Value returns the next value.
func (g *Generator) Value() any {
	v := reflect.New(g.Type).Elem()
	g.fill(v, 5)
	return v.Interface()
}

func (g *Generator) fill(v reflect.Value, depth int) {
	r := g.values
	if special := g.special(v.Type()); special != nil {
		v.Set(reflect.ValueOf(special))
		return
	}
	if r.IntN(8) == 0 || depth == 0 {
		return // leave the zero value
	}

	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(r.IntN(2) == 0)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(int64(r.Uint64()) >> r.IntN(64) << (64 - v.Type().Bits()) >> (64 - v.Type().Bits()))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(r.Uint64() >> r.IntN(64) << (64 - v.Type().Bits()) >> (64 - v.Type().Bits()))
	case reflect.Float32, reflect.Float64:
		v.SetFloat(pick(r, []float64{math.NaN(), math.Inf(1), math.Inf(-1), math.Copysign(0, -1), 1,
			float64(float32(0.1)), math.SmallestNonzeroFloat32, math.MaxFloat32}))
	case reflect.String:
		long := strings.Repeat("long ", r.IntN(30_000))
		v.SetString(pick(r, []string{"", "text", "\xff\xfe invalid", "nul\x00", "äöü", "__Go__type:int", long}))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), g.length(v.Type().Elem()), 40_000))
		v.Set(v.Slice3(0, v.Len(), v.Len()))
		fallthrough
	case reflect.Array:
		for i := range min(v.Len(), 4) {
			g.fill(v.Index(i), depth-1)
		}
	case reflect.Map:
		g.fillMap(v, depth)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		g.fill(v.Elem(), depth-1)
	case reflect.Struct:
		for f, field := range v.Fields() {
			if field.CanSet() && f.Tag.Get("msgpack") != "-" {
				g.fill(field, depth-1)
			}
		}
	case reflect.Interface:
		g.fillInterface(v, depth)
	}
}

// length returns a random slice length. Numeric slices are occasionally large, since
// those are serialized differently.
func (g *Generator) length(elem reflect.Type) int {
	if k := elem.Kind(); k >= reflect.Int && k <= reflect.Float64 && g.values.IntN(10) == 0 {
		return 40_000
	}
	return g.values.IntN(4)
}

func (g *Generator) fillMap(v reflect.Value, depth int) {
	v.Set(reflect.MakeMap(v.Type()))

	for range g.values.IntN(4) {
		k := reflect.New(v.Type().Key()).Elem()
		elem := reflect.New(v.Type().Elem()).Elem()

		// Use a basic type. Others may contain pointers, which do not work as keys across processes.
		if k.Kind() == reflect.Interface {
			key := reflect.New(pick(g.values, basic[:len(basic)-1])).Elem()
			g.fill(key, 1)
			k.Set(key)
		} else {
			g.fill(k, min(depth-1, 1))
		}

		g.fill(elem, depth-1)

		// Skip reserved keys, which are rejected, and NaN, which cannot be looked up.
		text := fmt.Sprint(k)
		if k.Comparable() && text != "NaN" && !strings.Contains(text, "__Go__") {
			v.SetMapIndex(k, elem)
		}
	}
}

func (g *Generator) fillInterface(v reflect.Value, depth int) {
	t := pick(g.values, append(append([]reflect.Type{}, basic...), named...))
	if v.NumMethod() > 0 || t == reflect.TypeFor[error]() {
		return
	}

	if g.values.IntN(3) == 0 {
		t = pick(g.values, []reflect.Type{
			reflect.SliceOf(t), reflect.PointerTo(t), reflect.MapOf(reflect.TypeFor[string](), t), reflect.ArrayOf(2, t),
		})
	}

	elem := reflect.New(t).Elem()
	g.fill(elem, depth-1)
	v.Set(elem)
}

// special returns a value for a type that has no exported fields, or nil for other types.
func (g *Generator) special(t reflect.Type) any {
	r := g.values
	n := big.NewInt(r.Int64())
	switch t {
	case reflect.TypeFor[time.Time]():
		return g.time()
	case reflect.TypeFor[Timed]():
		return Timed{g.time()}
	case reflect.TypeFor[sql.NullTime]():
		return sql.NullTime{Time: g.time(), Valid: true}
	case reflect.TypeFor[big.Int]():
		return *n.Mul(n, n)
	case reflect.TypeFor[big.Rat]():
		return *big.NewRat(r.Int64(), 1+r.Int64N(1000))
	case reflect.TypeFor[big.Float]():
		f := new(big.Float).SetPrec(uint(20 + r.IntN(200))).SetMode(big.RoundingMode(r.IntN(5)))
		return *f.Quo(big.NewFloat(1), big.NewFloat(3))
	case reflect.TypeFor[url.URL]():
		u := pick(r, []url.URL{{}, {Scheme: "http", Host: "h", Path: "no-slash"},
			{Scheme: "mailto", Opaque: "a@b"}, {Path: "a b", RawQuery: "q=1", User: url.UserPassword("u", "")}})
		return u
	case reflect.TypeFor[net.IP]():
		return pick(r, []net.IP{nil, {10, 0, 0, 1}, net.ParseIP("10.0.0.1"), net.ParseIP("::1")})
	case reflect.TypeFor[net.IPNet]():
		_, n, _ := net.ParseCIDR("10.0.0.0/8")
		return *n
	case reflect.TypeFor[netip.Addr]():
		return pick(r, []netip.Addr{
			{},
			netip.MustParseAddr("10.0.0.1"),
			netip.MustParseAddr("::ffff:10.0.0.1"),
			netip.MustParseAddr("fe80::1%eth0"),
		})
	case reflect.TypeFor[netip.Prefix]():
		return netip.MustParsePrefix("10.0.0.0/8")
	case reflect.TypeFor[Packed]():
		return Packed{pick(r, []string{"", "packed"})}
	case reflect.TypeFor[Boxed[string]]():
		return Boxed[string]{g.text()}
	case reflect.TypeFor[*structpb.Value]():
		return g.message()
	}

	return nil
}

// text returns a string on either side of the sizes at which frames and shared memory are used.
func (g *Generator) text() string {
	return strings.Repeat("x", pick(g.values, []int{0, 5, 63 << 10, 64 << 10, 255 << 10, 256 << 10}))
}

func (g *Generator) message() *structpb.Value {
	unknown := structpb.NewBoolValue(false)
	unknown.ProtoReflect().SetUnknown([]byte{15 << 3, 1})

	text := structpb.NewStringValue(g.text())
	nested := structpb.NewStructValue(&structpb.Struct{Fields: map[string]*structpb.Value{"a": text, "b": unknown}})
	return pick(g.values, []*structpb.Value{nil, {}, unknown, text, nested})
}

// Zones returns a variety of time zones.
func Zones() []*time.Location {
	zones := []*time.Location{
		time.UTC, time.Local,
		time.FixedZone("EST", -5*3600), time.FixedZone("", 3*3600+7), time.FixedZone("two words", 1),
	}
	names := []string{
		"America/New_York", "Europe/Berlin", "Asia/Tokyo", "Australia/Lord_Howe", "Etc/GMT+5", "Africa/Casablanca",
	}

	for _, name := range names {
		if l, err := time.LoadLocation(name); err == nil { // always available in programs that import package task
			zones = append(zones, l)
		}
	}
	return zones
}

var zones = Zones()

func (g *Generator) time() time.Time {
	r := g.values
	seconds := pick(r, []int64{0, -62135596800, 1785000000, -3e9, 1 << 34, 1 << 40, r.Int64N(4e9)})
	if seconds == -62135596800 {
		return time.Time{}
	}
	return time.Unix(seconds, pick(r, []int64{0, 1, 999999999})).In(pick(r, zones))
}

// Same is like reflect.DeepEqual, except that NaN equals NaN and math/big numbers are
// compared by value.
func Same(a, b reflect.Value) bool {
	if !a.IsValid() || !b.IsValid() || a.Type() != b.Type() {
		return a.IsValid() == b.IsValid()
	}
	if !a.CanInterface() {
		return true // unexported fields are not serialized
	}

	switch a.Type() {
	case reflect.TypeFor[time.Time](), reflect.TypeFor[url.URL](), reflect.TypeFor[netip.Addr](),
		reflect.TypeFor[netip.Prefix](), reflect.TypeFor[Packed](), reflect.TypeFor[Boxed[string]]():
		return reflect.DeepEqual(a.Interface(), b.Interface())
	}

	switch x := a.Interface().(type) {
	case *structpb.Value:
		return proto.Equal(x, b.Interface().(*structpb.Value))
	case big.Int:
		y := b.Interface().(big.Int)
		return x.Cmp(&y) == 0
	case big.Rat:
		y := b.Interface().(big.Rat)
		return x.Cmp(&y) == 0
	case big.Float:
		y := b.Interface().(big.Float)
		return x.Cmp(&y) == 0 && x.Prec() == y.Prec() && x.Mode() == y.Mode() && x.Acc() == y.Acc()
	}

	switch a.Kind() {
	case reflect.Float32, reflect.Float64:
		return math.Float64bits(a.Float()) == math.Float64bits(b.Float()) ||
			(a.Float() != a.Float() && b.Float() != b.Float())
	case reflect.Pointer, reflect.Interface:
		return a.IsNil() == b.IsNil() && (a.IsNil() || Same(a.Elem(), b.Elem()))
	case reflect.Slice:
		if a.IsNil() != b.IsNil() {
			return false
		}
		fallthrough
	case reflect.Array:
		same := a.Len() == b.Len()
		for i := 0; same && i < a.Len(); i++ {
			same = Same(a.Index(i), b.Index(i))
		}
		return same
	case reflect.Map:
		same := a.Len() == b.Len() && a.IsNil() == b.IsNil()
		for it := a.MapRange(); same && it.Next(); {
			same = Same(it.Value(), b.MapIndex(it.Key()))
		}
		return same
	case reflect.Struct:
		for i := range a.NumField() {
			if !Same(a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	}

	return a.Equal(b)
}
