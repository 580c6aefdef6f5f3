// Program is a Go program that uses the main features of the client, and prints their results.
package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

type account struct{ Balance int }

func (a *account) Deposit(n int) int { a.Balance += n; return a.Balance }

type order struct {
	Name  string
	Count int
	Sizes map[string]float64
}

var (
	square      = gdask.Func[int]("square", func(x int) int { return x * x })
	sum         = gdask.Func[int]("sum", func(numbers []int) (total int) { return add(numbers) })
	double      = gdask.Func[order]("double", func(o order) order { o.Count *= 2; return o })
	repeat      = gdask.Func[int]("length", func(text string) int { return len(text) })
	fail        = gdask.Func[int]("fail", func() (int, error) { return 0, errors.New("as planned") })
	inner       = gdask.Func[int]("inner", func(ctx context.Context, x int) (int, error) { return callInside(ctx, x) })
	openAccount = gdask.ActorFunc[*account]("account", func(n int) *account { return &account{n} })
)

func add(numbers []int) (total int) {
	for _, n := range numbers {
		total += n
	}
	return total
}

func callInside(ctx context.Context, x int) (int, error) {
	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return 0, err
	}
	return square.Submit(c, x).Result(ctx)
}

func main() { cluster.Main(run) }

func run(ctx context.Context) (err error) {
	c, err := gdask.NewClient(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	fmt.Println(sum.Submit(c, square.Map(c, []int{1, 2, 3, 4})).Result(ctx))
	fmt.Println(double.Submit(c, order{"screws", 21, map[string]float64{"M4": 0.5}}).Result(ctx))
	fmt.Println(inner.Submit(c, 7).Result(ctx))
	sent, err := gdask.Scatter(ctx, c, []string{strings.Repeat("long text ", 1<<20)}, gdask.ScatterOptions{})
	if err != nil {
		return err
	}
	fmt.Println(repeat.Submit(c, sent[0]).Result(ctx))
	_, err = fail.Submit(c).Result(ctx)
	failed, isTaskError := errors.AsType[*gdask.TaskError](err)
	if !isTaskError {
		return fmt.Errorf("got %w, want a TaskError", err)
	}
	fmt.Println(failed.Message)

	a, err := openAccount.Submit(c, 100).Result(ctx)
	if err != nil {
		return err
	}
	fmt.Println(gdask.Call[int](ctx, a, "Deposit", 10).Result(ctx))
	q := gdask.NewQueue[int](c, "numbers", 10)
	defer func() { err = errors.Join(err, q.Close()) }()
	if err := errors.Join(q.Put(ctx, 1), q.Put(ctx, 2)); err != nil {
		return err
	}
	fmt.Println(q.GetBatch(ctx, 2))
	return nil
}
