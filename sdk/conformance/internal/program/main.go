// Command program is a program host with the functions of the conformance suite. Package
// conformance builds it, so that worker classes have real tasks to run.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/conformance/suite"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

func main() {
	if err := serve(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1) //nolint:forbidigo // this is a command
	}
}

func serve() error {
	functions := task.NewRegistry()
	if err := suite.RegisterFunctions(functions); err != nil {
		return err
	}

	transports, err := comm.NewSet(comm.TCP())
	if err != nil {
		return err
	}
	return hosting.ServeProgram(context.Background(), functions, transports)
}
