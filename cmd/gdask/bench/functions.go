package bench

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// Benchmark tasks, registered in every worker process of the gdask command.
var (
	noop  = gdask.Func[int]("gdask.bench.noop", func(i int) int { return i })
	inc   = gdask.Func[int]("gdask.bench.inc", func(i int) int { return i + 1 })
	add   = gdask.Func[int]("gdask.bench.add", func(a, b int) int { return a + b })
	shift = gdask.Func[int]("gdask.bench.shift", func(base, i int) int { return base + i })
	sum   = gdask.Func[int]("gdask.bench.sum", func(xs []int) int {
		total := 0
		for _, x := range xs {
			total += x
		}
		return total
	})
	produce = gdask.Func[[]byte]("gdask.bench.produce", block)

	// consume ignores its last argument, which callers vary so that each call is a
	// distinct task.
	consume = gdask.Func[int]("gdask.bench.consume", count)

	// Small values use separate names because the scheduler assumes that tasks with the
	// same name take equally long.
	produceSmall = gdask.Func[[]byte]("gdask.bench.produce-small", block)
	consumeSmall = gdask.Func[int]("gdask.bench.consume-small", count)
	echo         = gdask.Func[int]("gdask.bench.echo", runEchoPeer)
	sleep        = gdask.Func[int]("gdask.bench.sleep", func(ctx context.Context, i, milliseconds int) (int, error) {
		sleeps.Add(1)
		return i, wait.Sleep(ctx, time.Duration(milliseconds)*time.Millisecond)
	})
	countSleeps = gdask.Func[int]("gdask.bench.count-sleeps", func() int { return int(sleeps.Load()) })
)

// sleeps counts the calls to sleep that started in this process.
var sleeps atomic.Int64

// runEchoPeer connects to address and echoes what it receives until the peer closes the
// connection. It returns the number of bytes echoed.
func runEchoPeer(ctx context.Context, address string) (int, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return 0, err
	}
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()

	// The wrappers prevent splice, which real messaging does not use.
	n, err := io.Copy(struct{ io.Writer }{c}, struct{ io.Reader }{c})
	closeErr := c.Close()
	if err == nil {
		err = closeErr
	}
	return int(n), err
}

func count(b []byte, _ int) int { return len(b) }

// block returns size bytes whose content depends on id.
func block(size, id int) []byte {
	b := make([]byte, size)
	for i := 0; i < size; i += 512 {
		b[i] = byte(id + i>>9)
	}
	return b
}
