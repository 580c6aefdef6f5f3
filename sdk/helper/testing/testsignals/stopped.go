package testsignals

import (
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// IsStopped reports whether SIGSTOP has taken effect in all threads of a process.
func IsStopped(t testing.TB, pid int) bool {
	t.Helper()

	args := []string{"-o", "state=", "-p", strconv.Itoa(pid)}
	if runtime.GOOS != "darwin" { // macOS stops a process as a whole
		args = append(args, "-L")
	}

	states, err := exec.CommandContext(t.Context(), "ps", args...).Output()
	if err != nil {
		t.Fatalf("read the state of process %d: %v", pid, err)
	}
	return !slices.ContainsFunc(strings.Fields(string(states)), func(state string) bool { return state[0] != 'T' })
}
