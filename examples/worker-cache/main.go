// Command gdask-plugin-worker-cache serves the worker class in package cache.
//
//	gdask plugin install ./examples/worker-cache
package main

import (
	"github.com/gdask/gdask/examples/worker-cache/cache"
	"github.com/gdask/gdask/sdk"
)

func main() { sdk.Serve(cache.Class) }
