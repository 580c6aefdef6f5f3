//go:build unix

package processlimits

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// Go cannot run code between fork and exec, so the child first executes this program again, as a trampoline.
// A shell could set the limits too, but would alter the environment and hide why a program did not start.
const (
	trampolineName = "gdask-set-limits"
	errorFD        = 3 // receives the errno of exec or a message, and is closed by a successful exec
)

// ForkExec is like [syscall.ForkExec] with three files, and applies l before the program's first instruction.
func (l Limits) ForkExec(path string, args []string, attributes *syscall.ProcAttr) (pid int, err error) {
	if len(l) == 0 {
		return syscall.ForkExec(path, args, attributes)
	}

	self := "/proc/self/exe" // valid even if the file has been replaced
	if runtime.GOOS != "linux" {
		self, _ = os.Executable() // ForkExec reports the failure
	}

	reader, writer, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	defer func() { _ = reader.Close() }()

	// A resource is set as a pair, and the trampoline cannot read the file limit that it inherited.
	l = maps.Clone(l)
	if _, ok := l["nofile"]; !ok {
		l["nofile"] = current()["nofile"]
	}

	withPipe := *attributes
	withPipe.Files = append(slices.Clone(attributes.Files), writer.Fd())
	pid, err = syscall.ForkExec(self, append([]string{trampolineName, l.encode(), path}, args...), &withPipe)
	_ = writer.Close()
	if err != nil {
		return 0, err
	}

	failure, _ := io.ReadAll(reader)
	if len(failure) == 0 {
		return pid, nil
	}

	_, _ = syscall.Wait4(pid, nil, 0, nil)
	if errno, err := strconv.Atoi(string(failure)); err == nil {
		return 0, syscall.Errno(errno)
	}
	return 0, errors.New(string(failure))
}

// init is the trampoline. Running this early skips the initialization of most packages, and keeps it on the main
// thread, which the niceness and the parent-death signal belong to.
func init() {
	if len(os.Args) < 3 || os.Args[0] != trampolineName || os.Getuid() != os.Geteuid() || os.Getgid() != os.Getegid() {
		return
	}

	syscall.CloseOnExec(errorFD)
	report := os.NewFile(errorFD, "errors")

	if err := decode(os.Args[1]).apply(); err != nil {
		_, _ = fmt.Fprint(report, err)
	} else {
		errno, _ := errors.AsType[syscall.Errno](syscall.Exec(os.Args[2], os.Args[3:], os.Environ()))
		_, _ = fmt.Fprint(report, int(errno))
	}
	syscall.Exit(1)
}

func (l Limits) apply() error {
	if umask, ok := l[Umask]; ok {
		syscall.Umask(int(umask))
	}

	if nice, ok := l[Nice]; ok {
		if err := syscall.Setpriority(syscall.PRIO_PROCESS, 0, int(nice)); err != nil {
			return fmt.Errorf("set niceness %d: %w", nice, err)
		}
	}

	for name, resource := range resources {
		var before syscall.Rlimit
		_ = syscall.Getrlimit(resource, &before) // the resource is valid

		limit := syscall.Rlimit{Cur: rlimit(l, name, before.Cur), Max: rlimit(l, Hard+name, before.Max)}
		limit.Cur = min(limit.Cur, limit.Max)
		if err := syscall.Setrlimit(resource, &limit); err != nil && limit != before {
			return fmt.Errorf("set the %s limit to %d: %w", name, limit.Cur, err)
		}
	}
	return nil
}

// rlimit returns a value of l in the system's representation.
func rlimit[T int64 | uint64](l Limits, name string, fallback T) T {
	value, ok := l[name]
	if !ok {
		return fallback
	}

	if value == math.MaxInt64 {
		infinity := uint64(unix.RLIM_INFINITY)
		return T(infinity)
	}
	return T(value)
}
