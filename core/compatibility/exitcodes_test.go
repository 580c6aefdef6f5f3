//go:build compatible

package compatibility_test

import (
	"errors"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// endings are command lines that end at once, or with a cluster of their own. All others name an address, since the commands
// find the clusters of this user by themselves. Where an argument has spaces, it has tabs here.
var endings = []string{
	"version", "help", "config print", "config check", "plugin list", "run COMMON -- sh -c true", "run COMMON -- sh -c exit\t7", "run COMMON -- sh -c kill\t-TERM\t$$", "run COMMON -- /nothing/there",
	"--nothing", "nothing", "status --nothing", "worker", "config nothing", "--n-workers=many", "--log-level=nothing", "--config=/nothing/there config print", "plugin inspect nothing",
	"plugin verify nothing", "plugin test nothing", "plugin new", "status NOBODY", "workers NOBODY", "scale NOBODY 1", "worker NOBODY --death-timeout=1",
}

// Nobody listens on port 1 of this machine.
var placeholders = strings.NewReplacer("COMMON", "--n-workers=0 --port=0 --dashboard-address=none", "NOBODY", "tcp://127.0.0.1:1")

var documentedCode = regexp.MustCompile(`(?m)^ +(\d+) +.*$`)

// exitCodes lists the documented codes, and those of commands that end at once.
func exitCodes(t *testing.T, tree string) list {
	t.Helper()
	binary, l := listingBinary(t, tree), list{}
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
