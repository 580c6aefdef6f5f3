package check

import (
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"reflect"
	"time"
)

type (
	count  int
	counts []int
	title  string
	place  struct{ X, Y int }
	corner struct{ X, Y int }
	tagged struct {
		X, Y int `msgpack:"z"`
	}
	family     []family
	box[T any] struct{ Content T }
	mine       = count
	shouter    interface{ String() string }
)

func (c count) String() string  { return fmt.Sprint(int(c)) }
func (c counts) String() string { return fmt.Sprint(len(c)) }
func (p *place) String() string { return fmt.Sprint(p.X) }
func (c corner) Error() string  { return errors.New("corner").Error() }

// sampleTypes is also parsed as source code by TestCheck_MatchesRuntimeRules.
var sampleTypes = []reflect.Type{
	reflect.TypeFor[bool](), reflect.TypeFor[int](), reflect.TypeFor[int8](), reflect.TypeFor[int16](), reflect.TypeFor[int32](),
	reflect.TypeFor[int64](), reflect.TypeFor[uint](), reflect.TypeFor[uint8](), reflect.TypeFor[byte](), reflect.TypeFor[rune](),
	reflect.TypeFor[uint16](), reflect.TypeFor[uint32](), reflect.TypeFor[uint64](), reflect.TypeFor[uintptr](), reflect.TypeFor[float32](),
	reflect.TypeFor[float64](), reflect.TypeFor[complex128](), reflect.TypeFor[string](), reflect.TypeFor[count](), reflect.TypeFor[mine](),
	reflect.TypeFor[counts](), reflect.TypeFor[title](), reflect.TypeFor[place](), reflect.TypeFor[*place](), reflect.TypeFor[corner](),
	reflect.TypeFor[tagged](), reflect.TypeFor[struct{ X, Y int }](), reflect.TypeFor[family](), reflect.TypeFor[[]family](),
	reflect.TypeFor[box[int]](), reflect.TypeFor[box[mine]](), reflect.TypeFor[box[count]](), reflect.TypeFor[[]int](), reflect.TypeFor[[]mine](),
	reflect.TypeFor[[]byte](), reflect.TypeFor[[]uint8](), reflect.TypeFor[[3]int](), reflect.TypeFor[[4]int](), reflect.TypeFor[[][]int](),
	reflect.TypeFor[any](), reflect.TypeFor[error](), reflect.TypeFor[fmt.Stringer](), reflect.TypeFor[shouter](), reflect.TypeFor[[]any](),
	reflect.TypeFor[[]error](), reflect.TypeFor[[]fmt.Stringer](), reflect.TypeFor[map[string]any](),
	reflect.TypeFor[map[string]int](), reflect.TypeFor[map[int]string](), reflect.TypeFor[time.Time](), reflect.TypeFor[time.Duration](),
	reflect.TypeFor[*time.Time](), reflect.TypeFor[net.IP](), reflect.TypeFor[slog.Level](), reflect.TypeFor[big.Int](), reflect.TypeFor[*big.Int](),
	reflect.TypeFor[func(int) error](), reflect.TypeFor[*int](), reflect.TypeFor[**int](),
}
