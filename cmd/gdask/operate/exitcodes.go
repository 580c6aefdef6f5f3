package operate

import (
	"fmt"

	"github.com/spf13/cobra"
)

// Exit codes of the gdask command.
const (
	ExitOK        = 0
	ExitFailed    = 1
	ExitUsage     = 2
	ExitNoCluster = 3
	ExitTimeout   = 4
	ExitProblems  = 5
)

// Error is an error with a specific exit code.
type Error struct {
	Code int
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *Error) Unwrap() error { return e.Err }

func usagef(format string, args ...any) error { return &Error{ExitUsage, fmt.Errorf(format, args...)} }

// ExitCodesHelp returns the `gdask help exit-codes` topic.
func ExitCodesHelp() *cobra.Command {
	return &cobra.Command{
		Use: "exit-codes", Short: "What the exit codes of gdask mean",
		Long: "The exit codes of all commands:\n\n" +
			"  0  the command did what it was asked for\n" +
			"  1  it failed; the last lines on standard error say why\n" +
			"  2  the command line is wrong\n" +
			"  3  there is no cluster, or nobody answers at its address\n" +
			"  4  the cluster did not get there within --timeout\n" +
			"  5  `gdask status --check` has found problems\n\n" +
			"`gdask run` ends with the exit code of its program, and with 128 plus the number of the signal\n" +
			"when a signal has ended the program, as shells do.",
	}
}
