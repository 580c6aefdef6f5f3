package gdask

import (
	"reflect"
	"testing"
	"time"
)

func TestNeedsClone_UnlessAssigningIsEnough(t *testing.T) {
	type plain struct {
		Name string
		Days [2]time.Time
	}
	type omitting struct {
		Cache int `msgpack:"-"`
	}

	for typ, want := range map[reflect.Type]bool{
		reflect.TypeFor[plain]():               false,
		reflect.TypeFor[*plain]():              true,
		reflect.TypeFor[omitting]():            true,
		reflect.TypeFor[[1][]int]():            true,
		reflect.TypeFor[struct{ Value any }](): true,
	} {
		if got := needsClone(typ); got != want {
			t.Errorf("%s: got %v", typ, got)
		}
	}
}
