// This program does not call cluster.Main, so its workers would rerun it from the start.
package main

import (
	"context"

	"github.com/gdask/gdask/sdk/gdask"
)

var f = gdask.Func[int]("f", func() int { return 1 })

func main() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx) // want `does not start with cluster.Main`
	if err == nil {
		f.Submit(c)
	}
}
