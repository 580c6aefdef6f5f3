// Command mixed is the Go side of test_mixed_values.py. It reads commands from stdin and
// prints a one-line response to each. A command reads a future from the variable "in" and
// stores one in "out".
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"strings"

	"github.com/gdask/gdask/sdk/gdask"
)

type report struct {
	Count   int                  `msgpack:"count"`
	Numbers gdask.Array[float64] `msgpack:"numbers"`
	Table   gdask.Table          `msgpack:"table"`
}

type command func(ctx context.Context, c *gdask.Client) error

var onGoWorker = gdask.Options{Impure: true, Workers: []string{"threadpool"}}

var commands = map[string]command{
	"text":    inTask("text", func(v any) string { return fmt.Sprintf("%T %v", v, v) }),
	"rows":    inTask("rows", func(v [][]float64) string { return fmt.Sprint(v) }),
	"floats":  inTask("floats", func(v []float64) gdask.Array[float64] { return gdask.ArrayOf(v) }),
	"number":  inTask("number", same[float64]),
	"any":     inTask("any", same[any]),
	"list":    inTask("list", same[[]float64]),
	"float64": inTask("float64", same[gdask.Array[float64]]),
	"float32": inTask("float32", same[gdask.Array[float32]]),
	"int":     inTask("int", same[gdask.Array[int]]),
	"uint8":   inTask("uint8", same[gdask.Array[uint8]]),
	"bool":    inTask("bool", same[gdask.Array[bool]]),
	"table":   inTask("table", same[gdask.Table]),
	"report":  inTask("report", same[report]),
	"stream":  inTask("stream", func(t gdask.Table) []byte { return t }),
	"open":    inTask("open", func(b []byte) gdask.Table { return b }),
	"double":  inTask("double", double),
	"misfit":  inTask("misfit", func(v []float64) gdask.Array[float64] { return gdask.ArrayOf(v, 2, 2) }),

	"client-float64": inClient[gdask.Array[float64]],
	"client-table":   inClient[gdask.Table],
	"client-report":  inClient[report],
}

func same[T any](v T) T { return v }

// double doubles every value in a table of int64 columns without nulls. The record batch
// bodies of such a table contain only the values.
func double(t gdask.Table) gdask.Table {
	t = append(gdask.Table{}, t...)
	messages, _ := t.Messages() // validated on receipt
	for _, m := range messages {
		for b := m.Body; len(b) > 0; b = b[8:] {
			binary.LittleEndian.PutUint64(b, 2*binary.LittleEndian.Uint64(b))
		}
	}
	return t
}

func inTask[A, R any](name string, function func(A) R) command {
	f := gdask.Func[R](name, function).With(onGoWorker)
	return func(ctx context.Context, c *gdask.Client) error {
		in, err := gdask.NewVariable[*gdask.Future[A]](c, "in").Get(ctx)
		if err != nil {
			return err
		}
		return gdask.NewVariable[R](c, "out").SetFuture(ctx, f.Submit(c, in))
	}
}

// inClient fetches the value and scatters it back to the cluster.
func inClient[T any](ctx context.Context, c *gdask.Client) error {
	in, err := gdask.NewVariable[*gdask.Future[T]](c, "in").Get(ctx)
	if err != nil {
		return err
	}
	v, err := in.Result(ctx)
	if err != nil {
		return err
	}
	out, err := gdask.Scatter(ctx, c, []T{v}, gdask.ScatterOptions{NoHash: true})
	if err != nil {
		return err
	}
	return gdask.NewVariable[T](c, "out").SetFuture(ctx, out[0])
}

func main() { gdask.Main(serve) }

func serve(ctx context.Context) error {
	c, err := gdask.NewClient(ctx, os.Args[1])
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer := "ok"
		if err := commands[lines.Text()](ctx, c); err != nil {
			answer = strings.ReplaceAll(err.Error(), "\n", " ")
		}
		_, _ = fmt.Fprintln(os.Stdout, answer) // the test detects a missing response
	}
	return nil
}
