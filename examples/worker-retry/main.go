// Command gdask-plugin-worker-retry serves the worker class in package retry.
//
//	gdask plugin install ./examples/worker-retry
package main

import (
	"github.com/gdask/gdask/examples/worker-retry/retry"
	"github.com/gdask/gdask/sdk"
)

func main() { sdk.Serve(retry.Class) }
