package task

import (
	"math/big"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"
)

type megabyte struct{ sync.Mutex }

func (*megabyte) SizeBytes() int64 { return 1e6 }

func rowsOf[T any](n int, row func(i int) T) []T {
	rows := make([]T, n)
	for i := range rows {
		rows[i] = row(i)
	}
	return rows
}

func TestSizeof_CountsOnce(t *testing.T) {
	const n = 10_000
	r := rand.New(rand.NewPCG(1, 2))
	order := r.Perm(n)
	day := sameDayTwice(t)[0]
	text := strings.Repeat("x", 1e6)
	array := []byte(text)
	tables := rowsOf(50, func(int) *[1e5]byte { return new([1e5]byte) })
	lookup := map[int]string{1: text}

	message := structpb.NewStringValue(text)
	proto.Size(message) // sets the internal state

	for name, c := range map[string]struct {
		v    any
		want int64
	}{
		"times":          {rowsOf(n, func(int) time.Time { return day }), 24 * n},
		"shared string":  {rowsOf(n, func(int) string { return text }), 16*n + 1e6},
		"shared slice":   {rowsOf(n, func(int) []byte { return array }), 24*n + 1e6},
		"shared map":     {rowsOf(n, func(int) map[int]string { return lookup }), 8*n + 1e6},
		"shared tables":  {rowsOf(n, func(int) *[1e5]byte { return tables[r.IntN(50)] }), 8*n + 5e6},
		"matrix":         {rowsOf(n, func(i int) []byte { return array[100*i:][:100] }), 24*n + 1e6},
		"shuffled rows":  {rowsOf(n, func(i int) []byte { return array[100*order[i]:][:100] }), 24*n + 1e6},
		"windows":        {rowsOf(n, func(i int) []byte { return array[i:][:1e4] }), 24*n + 1e6},
		"few slices":     {[][]byte{array[5e5:], array[:10], array}, 1e6},
		"separate rows":  {rowsOf(n, func(i int) []byte { return make([]byte, i/10) }), 524 * n},
		"spare capacity": {rowsOf(n, func(int) []byte { return make([]byte, 250, 500) }), 524 * n},
		"big.Int":        {new(big.Int).SetBytes(array), 1e6},
		"message":        {[]*structpb.Value{message}, 1e6},
		"nested Sizers":  {&struct{ a, B *megabyte }{&megabyte{}, &megabyte{}}, 2e6},
		"locked Sizer":   {&struct{ M megabyte }{}, 1e6},
	} {
		if got := Sizeof(c.v); got < c.want*8/10 || got > c.want*12/10 {
			t.Errorf("%s: got %d, want about %d", name, got, c.want)
		}
	}
}

type guardedBy[T any] struct {
	Guard T
	Data  []byte
}

func TestSizeof_SkipsMutableData(t *testing.T) {
	type cached struct {
		Data []byte `msgpack:"-"`
	}

	message := &structpb.Value{}
	proto.Size(message)

	data := make([]byte, 1000)
	for _, v := range []any{
		&guardedBy[sync.RWMutex]{Data: data}, &guardedBy[*sync.Mutex]{Data: data}, &guardedBy[atomic.Bool]{Data: data},
		&guardedBy[[2]struct{ sync.Mutex }]{Data: data}, cached{data}, message, refTo[int](string(data)),
	} {
		if got := Sizeof(v); got > 100 {
			t.Errorf("%T: got %d", v, got)
		}
	}
}
