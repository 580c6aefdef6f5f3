package task

import (
	"errors"
	"flag"
	"reflect"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/randomvalues"
	"github.com/gdask/gdask/sdk/wire"
)

var (
	randomCount = flag.Uint64("random", 500, "number of random types whose values are encoded and decoded")
	randomFirst = flag.Uint64("seed", 1, "seed of the first one")
)

// TestCodec_RandomValues decodes random values both as their own type and as any.
func TestCodec_RandomValues(t *testing.T) {
	for seed := *randomFirst; seed < *randomFirst+*randomCount; seed++ {
		if !t.Run("", func(t *testing.T) { checkRandom(t, seed) }) {
			t.Fatalf("the seed is %d; repeat this with -args -seed=%d -random=1", seed, seed)
		}
	}
}

func checkRandom(t *testing.T, seed uint64) {
	g := randomvalues.New(seed)
	for range 3 {
		v := g.Value()
		for name, encode := range map[string]func(any) (wire.Opaque, error){"EncodeValue": encodeExact, "EncodeLarge": EncodeLarge} {
			o, err := encode(v)
			if err != nil {
				if _, lost := errors.AsType[*LostDataError](err); !lost || !g.Refused {
					t.Errorf("%s of a %T: %v", name, v, err)
				}
				continue
			}

			got, err := DecodeValue(o, g.Type)
			if err != nil || !randomvalues.Same(reflect.ValueOf(&v).Elem(), reflect.ValueOf(&got).Elem()) {
				t.Errorf("%s of a %T:\n%+v\ncame back as\n%+v, %v", name, v, v, got, err)
			}
		}
	}
}

// encodeExact is like EncodeValue but records the types of interface values.
func encodeExact(v any) (wire.Opaque, error) {
	return encodeValue(v, encoder{notes: true, types: true, wholeFrame: true})
}
