package gdask_test

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/task"
)

// secretive would lose its unexported field if sent to another process.
type secretive struct{ age int }

var (
	keepSecret = gdask.Func[any]("keepsecret", func() any { return secretive{7} })
	takeSecret = gdask.Func[int]("takesecret", func(v any) int { return 1 })
	openSafe   = gdask.ActorFunc[*safe]("opensafe", func() *safe { return &safe{} })
)

// safe is an actor. It is never serialized, so its fields need not be exported.
type safe struct{ content int }

func (s *safe) Look() any { return secretive{s.content} }

func (s *safe) Put(any) int {
	s.content++
	return s.content
}

// TestValues_RejectLossy checks that single-process clusters
// reject the same values as multi-process ones.
func TestValues_RejectLossy(t *testing.T) {
	for kind, o := range clusterKinds {
		t.Run(kind, func(t *testing.T) {
			ctx := testContext(t, time.Minute)
			c := newClient(t, ctx, o)
			vault, err := openSafe.Submit(c).Result(ctx)
			must(t, err)

			for way, err := range map[string]error{
				"argument":         errorOf(takeSecret.Submit(c, secretive{1}).Result(ctx)),
				"argument of Map":  errorOf(gdask.Gather(ctx, takeSecret.Map(c, []any{secretive{1}}))),
				"delayed call":     errorOf(takeSecret.Delay([]any{secretive{1}}).Compute(ctx, c)),
				"result":           errorOf(keepSecret.Submit(c).Result(ctx)),
				"Run":              errorOf(gdask.Run(ctx, c, keepSecret, gdask.RunOptions{})),
				"Scatter":          errorOf(gdask.Scatter(ctx, c, []any{secretive{1}}, gdask.ScatterOptions{})),
				"queue":            gdask.NewQueue[any](c, "secrets", 0).Put(ctx, secretive{1}),
				"variable":         gdask.NewVariable[any](c, "secret").Set(ctx, secretive{1}),
				"actor's argument": errorOf(gdask.Call[int](ctx, vault, "Put", secretive{1}).Result(ctx)),
				"actor's result":   errorOf(gdask.Call[any](ctx, vault, "Look").Result(ctx)),
				"metadata":         c.SetMetadata(ctx, secretive{1}, "secret"),
			} {
				if err == nil || !strings.Contains(err.Error(), "field age of gdask_test.secretive is not exported; export it") {
					t.Errorf("%s: %v", way, err)
				}
			}

			if n, err := gdask.Call[int](ctx, vault, "Put", 1).Result(ctx); err != nil || n != 1 {
				t.Errorf("the actor: %d, %v", n, err)
			}
		})
	}
}

func TestRegister_RejectsUnencodableTypes(t *testing.T) {
	for _, err := range []error{
		gdask.DeclarationError[int]("refused1", func(secretive) int { return 0 }),
		gdask.DeclarationError[[]secretive]("refused2", func() []secretive { return nil }),
		gdask.DeclarationError[any]("refused3", func(errorer) {}),
	} {
		if _, ok := errors.AsType[*task.LostDataError](err); !ok || !strings.Contains(err.Error(), `function "refused`) {
			t.Errorf("got %v", err)
		}
	}
}

type errorer interface{ Err() error }

// Workers run this executable, but never the function passed to Main.
func TestRegister_RejectsAfterStart(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c := newClient(t, ctx, clusterKinds["threads"])
	var late *gdask.Function[int]
	err := gdask.RegisterNow(func() { late = gdask.Func[int]("late", func(x int) int { return x }) })
	for way, err := range map[string]error{
		"NewClient": err,
		"Submit":    errorOf(late.Submit(c, 1).Result(ctx)),
		"Map":       errorOf(gdask.Gather(ctx, late.Map(c, []int{1}))),
		"Delay":     errorOf(late.Delay(1).Compute(ctx, c)),
		"Run":       errorOf(gdask.Run(ctx, c, late, gdask.RunOptions{}, 1)),
	} {
		want := regexp.MustCompile(`function "late" was registered at \w+_test.go:\d+ after .* in a package-level variable declaration`)
		if err == nil || !want.MatchString(err.Error()) {
			t.Errorf("%s: %v", way, err)
		}
	}
}
