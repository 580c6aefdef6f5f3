//go:build linux

package chaos

import (
	"context"
	"errors"
	"hash/fnv"
	"os"
	"runtime"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// Chaos tasks, registered in every worker process of the gdask command.
var (
	work          = gdask.Func[Value]("gdask.chaos.work", runNode)
	addUp         = gdask.Func[uint64]("gdask.chaos.add_up", sumOf)
	exhaustMemory = gdask.Func[bool]("gdask.chaos.exhaust_memory", allocate)
)

// Value is the result of a task. Sum depends on the task and all its inputs, so that a
// corrupt value propagates to all dependents.
type Value struct {
	Sum uint64
	Pad []byte // padding to make the result large
}

// Node describes one task.
type Node struct {
	ID     int
	Size   int // length of Value.Pad
	Millis int // sleep time
}

// runNode is the task function for a node.
func runNode(ctx context.Context, n Node, inputs []Value) (Value, error) {
	if n.Millis > 0 {
		_ = wait.Sleep(ctx, time.Duration(n.Millis)*time.Millisecond)
	}
	return compute(n, inputs), context.Cause(ctx)
}

// compute returns the value of a node. It is shared with the sequential run.
func compute(n Node, inputs []Value) Value {
	h := fnv.New64a()
	put := func(x uint64) {
		var b [8]byte
		for i := range b {
			b[i] = byte(x >> (8 * i))
		}
		_, _ = h.Write(b[:]) // never fails
	}
	put(uint64(n.ID))

	for _, v := range inputs {
		put(v.Sum)
		put(uint64(len(v.Pad)))
		_, _ = h.Write(v.Pad[:min(len(v.Pad), 64)])
	}

	v := Value{Sum: h.Sum64(), Pad: make([]byte, n.Size)}
	x := v.Sum
	for i := range v.Pad {
		x = x*6364136223846793005 + 1442695040888963407
		v.Pad[i] = byte(x >> 56)
	}
	return v
}

func sumOf(value []byte) (sum uint64) {
	for _, b := range value {
		sum += uint64(b)
	}
	return sum
}

// allocate exceeds its worker's memory limit if file exists. It removes the file first,
// so that it does not allocate again when it is rerun after the worker is killed. It
// reports whether this is such a rerun.
func allocate(ctx context.Context, file string, bytes int) (killed bool, err error) {
	err = os.Remove(file)
	if errors.Is(err, os.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}

	const step = 4 << 20
	var held [][]byte
	for n := 0; n < bytes && ctx.Err() == nil; n += step {
		b := make([]byte, step)
		for i := 0; i < step; i += 4096 {
			b[i] = 1 // pages are only committed when written
		}
		held = append(held, b)
	}

	_ = wait.Sleep(ctx, 10*time.Second)
	runtime.KeepAlive(held)
	return false, context.Cause(ctx)
}
