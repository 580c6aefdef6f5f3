package keyhash

import (
	"math"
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
