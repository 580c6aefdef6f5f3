//go:build compatible

package compatibility_test

import (
	"errors"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// endings holds the command lines whose exit codes are checked. Each one exits
// immediately, runs its own cluster, or specifies an address, because it would otherwise
// discover the user's running clusters. A tab stands for a space within an argument.
var endings = []string{
	"version", "help", "config print", "config check", "plugin list",
	"run COMMON -- sh -c true", "run COMMON -- sh -c exit\t7", "run COMMON -- sh -c kill\t-TERM\t$$", "run COMMON -- /nothing/there",
	"--nothing", "nothing", "status --nothing", "worker", "config nothing", "--n-workers=many",
	"--log-level=nothing", "--config=/nothing/there config print", "plugin inspect nothing",
	"plugin verify nothing", "plugin test nothing", "plugin new", "status NOBODY", "workers NOBODY", "scale NOBODY 1", "worker NOBODY --death-timeout=1",
}

// Nothing listens on local port 1.
var placeholders = strings.NewReplacer("COMMON", "--n-workers=0 --port=0 --dashboard-address=none", "NOBODY", "tcp://127.0.0.1:1")

var documentedCode = regexp.MustCompile(`(?m)^ +(\d+) +.*$`)

// exitCodes lists the documented exit codes and the actual exit codes of the commands in
// endings.
func exitCodes(t *testing.T, tree string) list {
	t.Helper()

	binary := listingBinary(t, tree)
	l := list{}
	for _, m := range documentedCode.FindAllSubmatch(run(t, "", privateEnv(t), binary, "help", "exit-codes"), -1) {
		l["exit code "+string(m[1])] = "is documented"
	}

	for _, line := range endings {
		args := strings.Split(placeholders.Replace(line), " ")
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "\t", " ")
		}

		_, err := tryRun(t.Context(), "", privateEnv(t), binary, args...)
		end := "0"
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			end = exit.ProcessState.String()
		} else if err != nil {
			t.Fatal(err)
		}
		l["gdask "+strings.ReplaceAll(line, "\t", " ")] = end
	}

	return l
}
