// Package lib registers functions that another package calls.
package lib

import (
	"context"

	"github.com/gdask/gdask/sdk/gdask"
)

// Point is used as a parameter type.
type Point struct{ X, Y int }

var (
	Move  = gdask.Func[Point]("lib.move", func(_ context.Context, p Point, by int) Point { p.X += by; return p })
	Sum   = gdask.Func[int]("lib.sum", sum)
	Quick = Sum.With(gdask.Options{Priority: 1})
	Tree  = gdask.Func[int]("lib.tree", func(tree) int { return 0 })
	Other = gdask.FuncOf[int](gdask.WorkerProgram, "other")
	Shell = gdask.Runtime[int]("shell").With(gdask.Options{Retries: 1})
)

// Set has a field with the same name as a package variable.
type Set struct{ Move *gdask.Function[int] }

type tree []tree

func sum(xs ...int) int { return len(xs) }
