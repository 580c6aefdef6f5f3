//go:build unix

package processlimits

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

var shellVariable = lazyregexp.New(`^[A-Za-z_]\w*=`)

// ForkExec is like [syscall.ForkExec], and applies l before the program's first instruction. Go cannot run code
// between fork and exec, so if necessary, a shell sets the limits and replaces itself with the program.
func (l Limits) ForkExec(path string, args []string, attributes *syscall.ProcAttr) (pid int, err error) {
	if len(l) == 0 {
		return syscall.ForkExec(path, args, attributes)
	}

	pid, err = l.forkFromThread(path, args, attributes)
	if !errors.Is(err, errors.ErrUnsupported) {
		return pid, err
	}

	path, shellArgs := l.throughShell(path, args[1:], attributes.Env)
	return syscall.ForkExec(path, shellArgs, attributes)
}

// Apply changes a command that has not started so that it runs with l. Its environment must be set.
func (l Limits) Apply(cmd *exec.Cmd) {
	if len(l) > 0 && cmd.Err == nil {
		cmd.Path, cmd.Args = l.throughShell(cmd.Path, cmd.Args[1:], cmd.Env)
	}
}

// throughShell returns a shell and its arguments, with which it applies l and replaces itself with a program.
func (l Limits) throughShell(path string, args, environ []string) (string, []string) {
	// Dash drops variables with unusual names, such as exported functions. With -p, Bash passes them on unread.
	shell, options := "/bin/sh", "-c"
	isUnusual := func(entry string) bool { return !shellVariable().MatchString(entry) }
	if slices.ContainsFunc(environ, isUnusual) && unix.Access("/bin/bash", unix.X_OK) == nil {
		shell = "/bin/bash"
		options = "-pc"
	}

	if strings.HasPrefix(path, "-") {
		path = "./" + path
	}
	return shell, append([]string{"sh", options, l.script(), "gdask", path}, args...)
}

// script returns shell commands that apply l and execute their arguments.
func (l Limits) script() string {
	own := current()
	all := maps.Clone(own)
	maps.Copy(all, l)

	var steps []string
	if umask, ok := l[Umask]; ok {
		steps = append(steps, fmt.Sprintf("umask %04o", umask))
	}

	for name, r := range resources {
		hard := all[Hard+name]
		soft := min(all[name], hard)
		if hard != own[Hard+name] {
			steps = append(steps, r.ulimit("", hard), r.ulimit("-S", soft)) // the first sets both
		} else if soft != own[name] {
			steps = append(steps, r.ulimit("-S", soft))
		}
	}

	execute := `exec "$@"`
	if nice, ok := l[Nice]; ok {
		execute = fmt.Sprintf(`exec "$(PATH=/usr/bin:/bin:$PATH; command -v nice)" -n %d "$@"`, nice-own[Nice])
	}
	return strings.Join(append(steps, execute), " && ")
}

func (r resource) ulimit(options string, limit int64) string {
	value := format(limit)
	if limit != math.MaxInt64 {
		value = format(limit / r.unit)
		if r.unit == block { // Bash 3, which macOS has, predates the POSIX unit
			value = "$((" + value + " / (${BASH_VERSINFO:-4} < 4 ? 2 : 1)))"
		}
	}

	if r.id == unix.RLIMIT_NPROC { // Dash has another letter
		return fmt.Sprintf("{ ulimit %s -u %s 2>/dev/null || ulimit %[1]s -p %[2]s; }", options, value)
	}
	return fmt.Sprintf("ulimit %s -%c %s", options, r.flag, value)
}
