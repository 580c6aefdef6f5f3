package operate

import (
	"fmt"

	"github.com/spf13/cobra"
)

// Exit codes of the gdask command.
const (
	ExitOK          = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitNoCluster   = 3
	ExitTimeout     = 4
	ExitProblems    = 5
	ExitTasksFailed = 6
	ExitInterrupted = 130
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
		Use:   "exit-codes",
		Short: "Exit codes used by gdask",
		Long: "All commands use these exit codes:\n\n" +
			"  0  success\n" +
			"  1  failure; the last lines on stderr give the reason\n" +
			"  2  invalid command line\n" +
			"  3  no cluster found, or no response at its address\n" +
			"  4  the operation did not complete within --timeout\n" +
			"  5  `gdask status --check` found problems\n" +
			"  6  a batch has failed or cancelled tasks, or is blocked by a batch that does\n\n" +
			"`gdask run` exits with its program's exit code. If the program was killed by a signal, the code\n" +
			"is 128 plus the signal number, as in a shell. Waiting for a batch of one task returns that task's\n" +
			"exit code in the same way. The batch commands exit with 130 when they are interrupted.",
	}
}
