package gdask

import (
	"path"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// A Command is a program that runs as a task, in its own process group and with the
// worker's environment variables.
//
//	out, err := gdask.Command{Args: []any{"wc", "-l", name}}.Submit(client).Result(ctx)
//
// Its strings need not be valid UTF-8. Relative file names start at Dir.
type Command struct {
	// Args holds the program and its arguments, which no shell interprets. Each is a string,
	// a []byte, a number, or a future for one of these.
	Args []any             `json:"args" raw:"true"`
	Dir  string            `json:"dir,omitempty" raw:"true"` // working directory; the default is the worker's
	Env  map[string]string `json:"env,omitempty" raw:"true"` // environment variables to add

	// Stdin names a file to read as standard input, which is otherwise empty.
	Stdin string `json:"stdin,omitempty" raw:"true"`

	// Stdout and Stderr name files that receive a stream instead of the result. They may be
	// the same. Each attempt truncates them, and creates their directories if necessary.
	Stdout string `json:"stdout,omitempty" raw:"true"`
	Stderr string `json:"stderr,omitempty" raw:"true"`
}

// CommandResult is the output of a successful [Command]. A command that writes more than
// 64 MiB to either stream fails; redirect such output to a file. Its fields are:
//
//	Stdout, Stderr []byte
type CommandResult = command.Result

// CommandError reports that a [Command] failed or could not start. Its fields are:
//
//	ExitCode int    // as in a shell: 128 plus the number of a signal, and 126 or 127 if it could not start
//	Status   string // such as "exit code 1", "signal KILL" or "cannot start"
//	Detail   string // last line of stderr, or why it could not start
type CommandError = command.Error

// Submit schedules the command and returns a future for its output. Each call has its own
// task. Like any task, it can run more than once: after an error if it has retries, or if its
// worker or its result is lost. If it is cancelled or times out, its process group receives
// SIGTERM, and SIGKILL 10 seconds later.
//
// Processes that outlive the command are stopped after 10 seconds, unless they read its pipes,
// and the task fails. If they may be stopped, set GDASK_GRACE_PERIOD in Env to a duration such as "1m".
func (cmd Command) Submit(c *Client, options ...Options) *Future[CommandResult] {
	r := Runtime[CommandResult](command.Runtime)
	if len(cmd.Args) > 0 {
		program, _ := cmd.Args[0].(string)
		r.keyPrefix = programName().FindString(path.Base(program))
	}
	return r.Submit(c, cmd, options...)
}

// programName matches the part of a file name that is suitable as a task prefix.
var programName = lazyregexp.New(`[A-Za-z]\w*`)
