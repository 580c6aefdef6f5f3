package gdask_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

var (
	parseInt = gdask.Define("example.parse", func(_ context.Context, text string) (int, error) {
		n, err := strconv.Atoi(text)
		return n, gdask.Permanent(err)
	})
	negate    = gdask.Define("example.negate", func(_ context.Context, n int) (int, error) { return -n, nil })
	largestOf = gdask.Define("example.largest", func(_ context.Context, numbers []int) (int, error) {
		return slices.Max(numbers), nil
	})

	splitWords = gdask.Define("example.words", func(_ context.Context, text string) ([]string, error) {
		return strings.Fields(text), nil
	})
	byInitial = gdask.DefineKey("example.initial", func(word string) byte { return word[0] })

	greeting      string
	greetingSetup = gdask.DefineSetup("example.greeting", func(_ context.Context, text string) error {
		greeting = text
		return nil
	})
	greetByName = gdask.Define("example.greet", func(_ context.Context, name string) (string, error) {
		return greeting + " " + name, nil
	})
)

func ExampleDefine() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	// At package level:
	// var negate = gdask.Define("negate", func(_ context.Context, n int) (int, error) { return -n, nil })
	fmt.Println(negate.Do(ctx, c, 7))
	// Output:
	// -7 <nil>
}

func ExampleNewClient() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, cluster.LocalOptions{Workers: 2})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	fmt.Println(c.WaitForWorkers(ctx, 2))
	// Output:
	// <nil>
}

func ExampleTask_Do() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	request, cancel := context.WithTimeout(ctx, time.Minute) // the function gets this deadline
	defer cancel()
	fmt.Println(parseInt.Do(request, c, "42"))
	// Output:
	// 42 <nil>
}

func ExampleTask_Submit() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	future := parseInt.Submit(ctx, c, "42")
	defer future.Release()
	fmt.Println(future.Result(ctx))
	// Output:
	// 42 <nil>
}

func ExampleTask_Map() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	fmt.Println(gdask.Gather(ctx, negate.Map(ctx, c, []int{1, 2, 3})))
	// Output:
	// [-1 -2 -3] <nil>
}

func ExampleTask_After() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	parsed := parseInt.Submit(ctx, c, "42")
	fmt.Println(negate.After(ctx, c, parsed).Result(ctx))
	// Output:
	// -42 <nil>
}

func ExampleTask_With() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	patient := parseInt.With(gdask.Options{Retries: 3, RetryDelay: time.Second})
	urgent := patient.With(gdask.Options{Priority: 10}) // keeps the retries
	fmt.Println(urgent.Do(ctx, c, "42"))
	// Output:
	// 42 <nil>
}

func ExampleTask_Stream() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	for n, err := range parseInt.Stream(ctx, c, strings.FieldsSeq("1 two 3")) {
		if failed, ok := errors.AsType[*gdask.ItemError](err); ok {
			fmt.Println("skipping", failed.Item)
			continue
		}
		fmt.Println(n, err)
	}
	// Output:
	// 1 <nil>
	// skipping two
	// 3 <nil>
}

func ExampleReduce() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	numbers := parseInt.Map(ctx, c, []string{"3", "9", "4"})
	fmt.Println(gdask.Reduce(ctx, c, largestOf, numbers).Result(ctx))
	// Output:
	// 9 <nil>
}

func ExampleShuffle() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	parts := splitWords.Map(ctx, c, []string{"ant bee cat", "bat ape cow"})
	fmt.Println(gdask.Gather(ctx, gdask.Shuffle(ctx, c, byInitial, parts, 2)))
	// Output:
	// [[ant cat ape cow] [bee bat]] <nil>
}

func ExampleDefineSetup() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, cluster.LocalOptions{Workers: 1}, greetingSetup.With("hello"))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	fmt.Println(greetByName.Do(ctx, c, "world"))
	// Output:
	// hello world <nil>
}

func ExampleSplitLines() {
	file, err := os.CreateTemp("", "lines")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.Remove(file.Name())
	defer file.Close()
	fmt.Fprint(file, "one\ntwo\nthree\n")

	parts, err := gdask.SplitLines(file.Name(), 6)
	fmt.Println(len(parts), err)
	for line, err := range parts[0].Lines() { // usually in a task
		fmt.Println(line, err)
	}
	// Output:
	// 2 <nil>
	// one <nil>
	// two <nil>
}

// As on a cluster, errors.Is does not find an error that was not registered.
func ExampleTask_Call() {
	_, err := parseInt.Call(context.Background(), "two")
	fmt.Println(errors.Is(err, strconv.ErrSyntax), err)
	// Output: false task example.parse: strconv.Atoi: parsing "two": invalid syntax
}
