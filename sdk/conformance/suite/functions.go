package suite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// Names of the functions that Go workers run for the suite.
const (
	echoName  = "gdask.conformance.echo"
	failName  = "gdask.conformance.fail"
	panicName = "gdask.conformance.panic"
	waitName  = "gdask.conformance.wait"
	largeName = "gdask.conformance.large"
	printName = "gdask.conformance.print"
	envName   = "gdask.conformance.env"
	copyName  = "gdask.conformance.copy"

	countName  = "gdask.conformance.count"
	secedeName = "gdask.conformance.secede"
)

// largeSize is the size of a large result.
const largeSize = 16 << 20

// Values in the suite's Go tasks.
const (
	quickResult int64 = 7  // result of Specs.Quick
	peerValue   int64 = 42 // Specs.Value
)

// longLine is a line length that exceeds any pipe and most buffers.
const longLine = 70 << 10

// Functions returns the functions that Go workers run for the suite, by name. See
// Program.TaskProgram.
func Functions() map[string]any {
	var calls atomic.Int64

	return map[string]any{
		echoName:  func(n int64) int64 { return n },
		failName:  errors.New,
		panicName: func(text string) { panic(text) }, //nolint:forbidigo // workers must survive this
		waitName: func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
		largeName: large,
		printName: func(n int) error {
			_, err := fmt.Fprintln(os.Stdout, strings.Repeat("x", n))
			return err
		},
		envName:  os.Getenv,
		copyName: func(b []byte) []byte { return b },

		// The numbers keep a class from taking different calls for the same.
		countName: func(ctx context.Context, _ int, d time.Duration) (int64, error) {
			if d == 0 {
				return calls.Add(1), nil
			}
			return calls.Add(1), wait.Sleep(ctx, d)
		},
		secedeName: secede,
	}
}

// secede secedes, and then either rejoins or waits until it is cancelled.
func secede(ctx context.Context, _ int, rejoin bool) error {
	scope := worker.FromContext(ctx)
	if scope == nil {
		return errors.New("the context does not belong to a task")
	}

	scope.Secede()
	if rejoin {
		return scope.Rejoin(ctx)
	}

	<-ctx.Done()
	return ctx.Err()
}

func large(n int) []byte { return bytes.Repeat([]byte("gdask"), n/5+1)[:n] }

// RegisterFunctions adds the suite's functions to a registry.
func RegisterFunctions(r *task.Registry) error {
	var errs []error
	for name, fn := range Functions() {
		errs = append(errs, r.Register(name, fn))
	}
	return errors.Join(errs...)
}

// reference is an argument that refers to another task's result.
type reference wire.Key

// encodeCall returns the run spec for a call to one of the suite's functions.
func encodeCall(name string, args ...any) (wire.Opaque, error) {
	r := task.NewRegistry()
	if err := RegisterFunctions(r); err != nil {
		return wire.Opaque{}, err
	}

	c := &task.Call{Name: name, Sig: r.Lookup(name).Sig()}
	for _, a := range args {
		if k, ok := a.(reference); ok {
			c.Args = append(c.Args, task.Arg{Key: wire.Key(k)})
			continue
		}
		c.Args = append(c.Args, task.Arg{Value: a})
	}
	return c.Encode()
}

// goSpecs returns the tasks for the "go" runtime.
func goSpecs() (*Specs, error) {
	s := &Specs{Runtime: "go"}
	var errs [6]error
	s.Quick, errs[0] = encodeCall(echoName, quickResult)
	s.Fail, errs[1] = encodeCall(failName, failText)
	s.Wait, errs[2] = encodeCall(waitName)
	s.Large, errs[3] = encodeCall(largeName, largeSize)
	s.Value, errs[4] = task.EncodeLarge(peerValue) // encoded like a result

	s.Use = func(k wire.Key) wire.Opaque {
		o, err := encodeCall(echoName, reference(k))
		errs[5] = err
		return o
	}

	_ = s.Use(wire.StrKey("probe"))
	return s, errors.Join(errs[:]...)
}

// failText is the error message of the failing task.
const failText = "deliberate error from the conformance suite"
