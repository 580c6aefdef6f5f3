// Command gdask-plugin-worker-container serves the worker class in package container.
//
//	gdask plugin install ./examples/worker-container
package main

import (
	"github.com/gdask/gdask/examples/worker-container/container"
	"github.com/gdask/gdask/sdk"
)

func main() { sdk.Serve(container.Class) }
