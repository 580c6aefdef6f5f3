// Gdask-vet statically checks programs that use gdask. It takes the same packages and
// flags as go vet:
//
//	go run github.com/gdask/gdask/cmd/gdask-vet ./...
//
// It reports calls that gdask would reject at run time: arguments of the wrong number or
// type, including futures and calls to functions from other packages; nonexistent actor
// methods; functions that cannot be registered; and programs that start worker processes
// without cluster.Main. Checks that depend on values, such as passing a float64 for an
// int, are left to run time. It also reports a second With on a Function or TaskRuntime,
// which drops the options of the first.
//
// These checks are a tool instead of type parameters because an argument can be a value,
// a future or a delayed call, and functions have any number of parameters. Each arity
// would need its own types and methods, such as Func3 and Submit3.
//
// To suppress a report, for example in a test that makes an invalid call on purpose, put
// this directive before the statement or function. Use file-ignore to cover the whole
// file:
//
//	//lint:ignore gdask the test checks this error
//
// Once installed, gdask-vet can also be run by go vet:
//
//	go vet -vettool=$(which gdask-vet) ./...
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/unitchecker"
)

func main() {
	// go vet calls this program back with one of these arguments. Both unitchecker functions exit.
	switch last := os.Args[len(os.Args)-1]; {
	case last == "-V=full", last == "-flags":
		unitchecker.Main(analyzer)
	case strings.HasSuffix(last, ".cfg"):
		// Unlike Main, Run ignores the -json flag that go vet adds, so reports appear under their package's name.
		unitchecker.Run(last, []*analysis.Analyzer{analyzer})
	}

	if err := runGoVet(os.Args[1:]); err != nil {
		if failed, ok := errors.AsType[*exec.ExitError](err); ok { // go vet already printed the reason
			os.Exit(failed.ExitCode())
		}
		fmt.Fprintln(os.Stderr, "gdask-vet:", err)
		os.Exit(1)
	}
}

// runGoVet runs go vet with this program as its tool. go vet finds the packages and
// caches the results for unchanged ones.
func runGoVet(args []string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}

	vet := exec.Command("go", append([]string{"vet", "-vettool=" + self}, args...)...)
	vet.Stdin = os.Stdin
	vet.Stdout = os.Stdout
	vet.Stderr = os.Stderr
	return vet.Run()
}
