package workertest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/workertest"
)

type greeting struct {
	Names []string `json:"names" required:"true" doc:"whom to greet"`
}

type greeter struct {
	worker.Passthrough
	Word string `json:"word" default:"hello"`
}

func (g *greeter) greet(_ context.Context, _ worker.Task, spec greeting) (string, error) {
	return g.Word + " " + strings.Join(spec.Names, ", "), nil
}

func echoSpec(_ context.Context, _ worker.Task, spec greeting) (greeting, error) { return spec, nil }

func runItself(ctx context.Context, t worker.Task, _ struct{}) (any, error) { return t.Run(ctx) }

// shouter changes the results of its tasks.
type shouter struct{}

func (shouter) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	r, err := t.Run(ctx)
	if err != nil {
		return r, err
	}
	var spec greeting
	err = r.Value.(*worker.HostedValue).Decode(&spec)
	return worker.Result{Value: strings.ToUpper(spec.Names[0])}, err
}

func newGreeter(options ...worker.ClassOption) *worker.Class {
	return worker.New("greeter", func(g *greeter) (worker.Executor, error) { return g, nil }, options...)
}

func TestRuntimes_FromClass(t *testing.T) {
	method := newGreeter(worker.Runtime("r", (*greeter).greet))
	function := worker.Runtime("r", echoSpec)
	spec := map[string]any{"names": []any{"ann", workertest.ResultOf("name", "bob")}}
	for _, c := range []struct {
		class *worker.Class
		spec  any
		want  string
	}{
		{method, spec, "hello ann, bob"},
		{method, map[string]any{"name": 1}, `runtime r: spec has an unknown field "name"; did you mean "names"?`},
		{worker.New[struct{}]("plain", nil, function), spec, "map[names:[ann bob]]"},
		{worker.New("wraps", func(*struct{}) (worker.Executor, error) { return shouter{}, nil }, function), spec, "ANN"},
		{newGreeter(worker.Runtime("r", runItself)), struct{}{}, "its function called Task.Run"},
	} {
		w, err := workertest.Start(t.Context(), c.class, workertest.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if o := w.Run(t.Context(), workertest.Task{Runtime: "r", Spec: c.spec})[0]; !strings.Contains(fmt.Sprint(o.Value, o.Err), c.want) {
			t.Errorf("got %v, %v; want %s", o.Value, o.Err, c.want)
		}
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestRuntimes_Description(t *testing.T) {
	const schema = `{"additionalProperties":false,"properties":{"names":{"description":"whom to greet","items":{"type":"string"},` +
		`"type":["array","null"]}},"required":["names"],"type":"object"}`
	for want, options := range map[string][]worker.ClassOption{
		"go python command r": nil,
		"r":                   {worker.Runtimes("r")},
		"go r":                {worker.Runtimes("go")},
	} {
		d, err := sdk.Describe(newGreeter(append(options, worker.Runtime("r", echoSpec))...))
		if err != nil || !slices.Equal(d.Runtimes, strings.Fields(want)) || string(d.RuntimeSchemas["r"]) != schema {
			t.Errorf("got %v, %s, %v; want %s", d.Runtimes, d.RuntimeSchemas, err, want)
		}
	}
}

func TestRuntimes_Invalid(t *testing.T) {
	for want, class := range map[string]*worker.Class{
		"reserved":                    newGreeter(worker.Runtime("python", echoSpec)),
		"invalid name":                newGreeter(worker.Runtime("My SQL", echoSpec)),
		"defined twice":               newGreeter(worker.Runtime("r", echoSpec), worker.Runtime("r", echoSpec)),
		"got <nil>, want":             newGreeter(worker.Runtime("r", nil)),
		"got func(string) string":     newGreeter(worker.Runtime("r", strings.ToUpper)),
		"string is not a struct":      newGreeter(worker.Runtime("r", func(context.Context, worker.Task, string) (any, error) { return 0, nil })),
		`field "C" has type chan int`: newGreeter(worker.Runtime("r", func(context.Context, worker.Task, struct{ C chan int }) (any, error) { return 0, nil })),
		"executor is <nil>":           worker.New[greeter]("greeter", nil, worker.Runtime("r", (*greeter).greet)),
	} {
		_, described := sdk.Describe(class)
		for _, err := range []error{described, class.Validate(nil)} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	}
}
