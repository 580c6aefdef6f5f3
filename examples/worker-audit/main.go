// Command gdask-plugin-worker-audit serves the worker class in package audit.
//
//	gdask plugin install ./examples/worker-audit
package main

import (
	"github.com/gdask/gdask/examples/worker-audit/audit"
	"github.com/gdask/gdask/sdk"
)

func main() { sdk.Serve(audit.Class) }
