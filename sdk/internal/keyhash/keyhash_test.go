package keyhash

import (
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"testing"
	"time"
)

type key struct {
	n       int
	u       uint8
	x       float64
	ok      bool
	words   [2]string
	at      time.Time
	address netip.Addr
}

func TestFor_FollowsEquality(t *testing.T) {
	hash, err := For(reflect.TypeFor[key]())
	if err != nil {
		t.Fatal(err)
	}
	of := func(k key) uint64 {
		var h Hash
		hash(&h, reflect.ValueOf(&k).Elem())
		return h.Sum
	}

	now := time.Now()
	if of(key{at: now}) != of(key{at: now.UTC(), x: math.Copysign(0, -1)}) {
		t.Error("equal keys have different hashes")
	}

	seen := map[uint64]bool{}
	for _, k := range []key{
		{}, {n: 1}, {u: 1}, {x: 1}, {ok: true}, {words: [2]string{"a"}}, {words: [2]string{1: "a"}}, {at: now},
		{address: netip.IPv6Loopback()},
	} {
		if seen[of(k)] {
			t.Errorf("%+v has the hash of another key", k)
		}
		seen[of(k)] = true
	}
}

func TestFor_RejectsPointers(t *testing.T) {
	for _, v := range []any{new(int), [1]any{}, struct{ T *time.Time }{}} {
		if _, err := For(reflect.TypeOf(v)); err == nil {
			t.Errorf("%T was accepted", v)
		}
	}
}

type (
	stampedCountry struct {
		time.Time
		Country *string
	}
	wrappedStamp struct{ stampedCountry }
	amount       struct{ *big.Int }
	ownEncoding  struct {
		time.Time
		Country *string
	}
)

func (e ownEncoding) MarshalText() ([]byte, error) { return []byte(*e.Country), nil }

func TestFor_UsesOnlyMarshalersThatCoverTheKey(t *testing.T) {
	type stampedAny struct {
		time.Time
		Value any
	}
	type twoAmounts struct {
		*big.Int
		Other int
	}
	for _, v := range []any{stampedCountry{}, wrappedStamp{}, struct{ *stampedCountry }{}, stampedAny{}, twoAmounts{}, [1]stampedAny{}} {
		if _, err := For(reflect.TypeOf(v)); err == nil {
			t.Errorf("%T was accepted", v)
		}
	}

	for a, b := range map[any]any{
		&amount{big.NewInt(1)}:          &amount{big.NewInt(2)},
		&ownEncoding{Country: new("a")}: &ownEncoding{Country: new("b")},
	} {
		hash, err := For(reflect.TypeOf(a).Elem())
		if err != nil {
			t.Fatal(err)
		}

		var first, second Hash
		hash(&first, reflect.ValueOf(a).Elem())
		hash(&second, reflect.ValueOf(b).Elem())
		if first.Sum == second.Sum {
			t.Errorf("%v and %v have the same hash", a, b)
		}
	}
}

var leafTypes = []reflect.Type{
	reflect.TypeFor[bool](), reflect.TypeFor[int8](), reflect.TypeFor[int](), reflect.TypeFor[uint16](), reflect.TypeFor[uintptr](),
	reflect.TypeFor[float32](), reflect.TypeFor[float64](), reflect.TypeFor[string](), reflect.TypeFor[time.Duration](),
	reflect.TypeFor[time.Time](), reflect.TypeFor[netip.Addr](),
}

func randomType(random *rand.Rand, depth int) reflect.Type {
	switch n := random.IntN(4); {
	case depth == 0 || n == 0:
		return leafTypes[random.IntN(len(leafTypes))]
	case n == 1:
		return reflect.ArrayOf(random.IntN(3), randomType(random, depth-1))
	}

	fields := make([]reflect.StructField, random.IntN(4))
	for i := range fields {
		fields[i] = reflect.StructField{Name: fmt.Sprint("F", i), Type: randomType(random, depth-1)}
	}
	return reflect.StructOf(fields)
}

// fill chooses among few values, which are easy to confuse, so that many keys are equal or nearly so.
func fill(random *rand.Rand, v reflect.Value) {
	i := random.IntN(4)
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(int64(i/2), int64(i%2)).UTC()))
	case v.Type() == reflect.TypeFor[netip.Addr]():
		addresses := []netip.Addr{{}, netip.IPv4Unspecified(), netip.IPv6Unspecified(), netip.IPv6Unspecified().WithZone("a")}
		v.Set(reflect.ValueOf(addresses[i]))
	case v.CanInt():
		v.SetInt(int64(i - 1))
	case v.CanUint():
		v.SetUint(uint64(i * 64))
	case v.CanFloat():
		v.SetFloat([]float64{0, math.Copysign(0, -1), 1, math.NaN()}[i])
	case v.Kind() == reflect.Bool:
		v.SetBool(i < 2)
	case v.Kind() == reflect.String:
		v.SetString([]string{"", "a", "\x01a", "\x00"}[i])
	case v.Kind() == reflect.Array:
		for j := range v.Len() {
			fill(random, v.Index(j))
		}
	default:
		for _, field := range v.Fields() {
			fill(random, field)
		}
	}
}

func TestFor_RandomKeyTypesGroupLikeAMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		typ := randomType(random, 3)
		hash, err := For(typ)
		if err != nil {
			t.Fatal(err)
		}

		// Each of these has the index of the first key in a group.
		byValue, byBytes, bySum := map[any]int{}, map[string]int{}, map[uint64]int{}
		for i := range 100 {
			v := reflect.New(typ).Elem()
			fill(random, v)
			summed, encoded := Hash{}, Hash{KeepsBytes: true}
			hash(&summed, v)
			hash(&encoded, v)

			if same := v; encoded.HasNaN == v.Equal(same) {
				t.Fatalf("%#v: HasNaN is %v", v, encoded.HasNaN)
			}
			if encoded.HasNaN {
				continue
			}

			want := firstIndex(byValue, v.Interface(), i)
			if firstIndex(byBytes, string(encoded.Bytes), i) != want || firstIndex(bySum, summed.Sum, i) != want {
				t.Fatalf("%#v is not in the group of key %d", v, want)
			}
		}
	}
}

func firstIndex[K comparable](indexes map[K]int, key K, i int) int {
	if _, ok := indexes[key]; !ok {
		indexes[key] = i
	}
	return indexes[key]
}

func TestIsPlain_ExcludesWhatHoldsAPointer(t *testing.T) {
	for v, want := range map[any]bool{
		1: true, "": true, struct{ a, b float32 }{}: true, [2]struct{ time.Duration }{}: true,
		time.Time{}: false, [1]struct{ a netip.Addr }{}: false, amount{}: false, key{}: false,
	} {
		if got := IsPlain(reflect.TypeOf(v)); got != want {
			t.Errorf("%T: got %v", v, got)
		}
	}
}
