// Command gdask-plugin-worker-gpu serves the worker class in package gpu.
//
//	gdask plugin install ./examples/worker-gpu
package main

import (
	"github.com/gdask/gdask/examples/worker-gpu/gpu"
	"github.com/gdask/gdask/sdk"
)

func main() { sdk.Serve(gpu.Class) }
