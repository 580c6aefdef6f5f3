// Command gdask-plugin-worker-sql serves the worker class in package sql.
//
//	gdask plugin install ./examples/worker-sql
package main

import (
	"example.com/gdask-worker-sql/sql"
	"github.com/gdask/gdask/sdk"
)

func main() { sdk.Serve(sql.Class) }
