// Package command implements the built-in runtime that runs a command as a task.
package command

import (
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/task"
)

// Runtime is the name of the runtime.
const Runtime = "command"

// Spec is the run spec of a command. Its strings may hold any bytes but NUL.
type Spec struct {
	Args   []string          `json:"args" raw:"true" required:"true" doc:"the program and its arguments; no shell interprets them"`
	Dir    string            `json:"dir,omitempty" raw:"true" doc:"working directory (default the worker's)"`
	Env    map[string]string `json:"env,omitempty" raw:"true" doc:"environment variables to add"`
	Stdin  string            `json:"stdin,omitempty" raw:"true" doc:"file to read as standard input (default none)"`
	Stdout string            `json:"stdout,omitempty" raw:"true" doc:"file that receives standard output instead of the result"`
	Stderr string            `json:"stderr,omitempty" raw:"true" doc:"file that receives standard error instead of the result"`

	// These are for gdask submit --sbatch-header.
	Script         string `json:"script,omitempty" raw:"true" doc:"text of a job script, which runs from a private copy without Slurm"`
	ScriptArgument int    `json:"script_argument,omitempty" doc:"position of the script's path in args, from 0"`
	Append         bool   `json:"append,omitempty" doc:"keep the content of the files for stdout and stderr"`
}

// GracePeriodEnv is the key in Spec.Env for how long processes may outlive the command, such as "30s".
// Without it, a command fails if any has to be killed.
// It is not a field of Spec, because workers reject fields that they do not know.
const GracePeriodEnv = "GDASK_GRACE_PERIOD"

// MaxOutput is the number of bytes that each stream of a [Result] can hold.
const MaxOutput = 64 << 20

// Result is the result of a command that is not part of a batch. A stream that was
// redirected to a file is empty.
type Result struct {
	Stdout []byte `json:"stdout"`
	Stderr []byte `json:"stderr"`
}

// An Error describes a command that failed or could not start. The fields are as in
// wire.Outcome.
type Error struct {
	ExitCode       int
	Status, Detail string
}

func (e *Error) Error() string {
	if e.Detail == "" {
		return e.Status
	}
	return e.Status + ": " + e.Detail
}

// Pickle returns the exception for Python clients. It implements wire.Pickler.
func (e *Error) Pickle() []byte {
	args := []pickle.Value{pickle.Int(e.ExitCode), pickle.Text(e.Status), pickle.Text(e.Detail)}
	return pickle.Call("gdask.commandtasks", "CommandError", args...).Bytes()
}

// Both workers and clients import this package. Nothing else has the name, so this cannot fail.
var _ = task.RegisterErrorType[*Error]("gdask.CommandError")
