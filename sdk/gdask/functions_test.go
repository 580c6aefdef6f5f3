package gdask_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

// Functions that the tests run on workers.
var (
	inc       = gdask.Func[int]("inc", func(x int) int { return x + 1 })
	add       = gdask.Func[int]("add", func(a, b int) int { return a + b })
	sum       = gdask.Func[int]("sum", addUp)
	fail      = gdask.Func[int]("fail", func(text string) (int, error) { return 0, errors.New(text) })
	explode   = gdask.Func[int]("explode", func() int { return deep(5) })
	blob      = gdask.Func[[]byte]("blob", func(n int, b byte) []byte { return []byte(strings.Repeat(string(b), n)) })
	firstByte = gdask.Func[byte]("firstbyte", func(b []byte, _ int) byte { return b[0] })
	length    = gdask.Func[int]("length", func(b []byte) int { return len(b) })
	point     = gdask.Func[*pair]("point", func() *pair { return &shared })
	pid       = gdask.Func[int]("pid", func(int) int { return os.Getpid() })
	sleep     = gdask.Func[int]("nap", sleepOrCancel)
	wordsOf   = gdask.Func[map[string]int]("words", wordLengths)
	die       = gdask.Func[int]("die", func() int {
		os.Exit(7)
		return 0
	})
	nested         = gdask.Func[int]("nested", submitMore)
	hog            = gdask.Func[int]("hog", useMemory)
	waitForEvent   = gdask.Func[int]("waitforevent", awaitEvent)
	untilCancelled = gdask.Func[int]("patient", wait)
	tenfold        = gdask.Func[float64]("tenfold", func(p pair) float64 { return 10 * (p.X + p.Y) })
)

type pair struct{ X, Y float64 }

var shared pair

func addUp(xs ...int) int {
	total := 0
	for _, x := range xs {
		total += x
	}
	return total
}

func deep(n int) int {
	if n == 0 {
		panic("too deep")
	}
	return deep(n-1) + 1
}

// sleepOrCancel sleeps for ms milliseconds or until its task is cancelled.
func sleepOrCancel(ctx context.Context, ms, result int) (int, error) {
	select {
	case <-time.After(time.Duration(ms) * time.Millisecond):
		return result, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func wordLengths(text string) map[string]int {
	m := map[string]int{}
	for w := range strings.FieldsSeq(text) {
		m[w] = len(w)
	}
	return m
}

// awaitEvent waits for the event to be set and returns result.
func awaitEvent(ctx context.Context, event string, result int) (int, error) {
	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	return result, gdask.NewEvent(c, event).Wait(ctx)
}

// submitMore submits tasks from inside a task.
func submitMore(ctx context.Context, n int) (int, error) {
	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()

	xs := make([]int, n)
	for i := range xs {
		xs[i] = i
	}

	rs, err := gdask.Gather(ctx, inc.Map(c, xs))
	return addUp(rs...), err
}

// useMemory allocates n bytes and holds them until ctx is done, or forever if polite is false.
func useMemory(ctx context.Context, n int, polite bool) (int, error) {
	const step = 16 << 20
	var blocks [][]byte
	for len(blocks)*step < n && (!polite || ctx.Err() == nil) {
		blocks = append(blocks, bytes.Repeat([]byte{1}, step))
	}

	if !polite {
		ctx = context.Background()
	}

	<-ctx.Done()
	return len(blocks), ctx.Err()
}

// untilCancelledRuns receives a value whenever an untilCancelled task starts in this process.
var untilCancelledRuns = make(chan struct{}, 100)

// wait blocks until its task is cancelled.
func wait(ctx context.Context, _ int) (int, error) {
	untilCancelledRuns <- struct{}{}
	<-ctx.Done()
	return 0, ctx.Err()
}
