// Package procfs reads information about processes from Linux's /proc. On other systems,
// it finds no processes.
//
// A process can exit at any time. Functions without an error result return what they could read.
package procfs

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Proc is the directory of a process or thread.
type Proc string

// The calling process and thread. They are valid even if /proc is from another PID namespace.
const (
	Self       Proc = "/proc/self"
	ThreadSelf Proc = "/proc/thread-self"
)

// Process returns the process with the given ID, which need not exist.
func Process(pid int) Proc {
	return Proc("/proc/" + strconv.Itoa(pid))
}

// PIDs returns the IDs of all visible processes.
func PIDs() []int {
	pids, _ := listNumbers("/proc")
	return pids
}

// loadFile stays open, because LastPID is called for every command.
var loadFile = sync.OnceValues(func() (*os.File, error) { return os.Open("/proc/loadavg") })

// LastPID returns the ID of the most recently created process or thread, or 0 if it is unknown.
func LastPID() int {
	file, err := loadFile()
	if err != nil {
		return 0
	}

	var buffer [96]byte
	n, _ := file.ReadAt(buffer[:], 0)
	text := strings.TrimSpace(string(buffer[:n]))
	pid, _ := strconv.Atoi(text[strings.LastIndexByte(text, ' ')+1:])
	return pid
}

// Path returns the path of a file in the process's directory.
func (p Proc) Path(name string) string {
	return string(p) + "/" + name
}

// ThreadIDs returns the IDs of the process's threads.
func (p Proc) ThreadIDs() []int {
	ids, _ := listNumbers(p.Path("task"))
	return ids
}

// Thread returns one of the process's threads.
func (p Proc) Thread(id int) Proc {
	return Proc(p.Path("task/" + strconv.Itoa(id)))
}

// Descendants returns the IDs of the process's children, recursively, with parents first.
func (p Proc) Descendants() []int {
	var all []int
	for _, id := range p.ThreadIDs() {
		children, _ := p.Thread(id).read("children")
		for _, child := range parseNumbers(strings.Fields(children)) {
			all = append(all, child)
			all = append(all, Process(child).Descendants()...)
		}
	}
	return all
}

// SchedStat returns how long a thread has run, and how long it has waited for a CPU.
// Both are zero if the kernel does not record them.
func (p Proc) SchedStat() (running, waiting time.Duration) {
	text, _ := p.read("schedstat")
	_, _ = fmt.Sscan(text, &running, &waiting)
	return running, waiting
}

// Environ returns the process's initial environment as "key=value" strings.
func (p Proc) Environ() ([]string, error) {
	return p.readList("environ")
}

// Cmdline returns the process's arguments. A zombie has none.
func (p Proc) Cmdline() ([]string, error) {
	return p.readList("cmdline")
}

// FDs returns the process's open file descriptors. For [Self], they include the one that
// was used to list them.
func (p Proc) FDs() ([]int, error) {
	return listNumbers(p.Path("fd"))
}

// FDPath returns a path that opens the file behind a descriptor.
func (p Proc) FDPath(fd int) string {
	return p.Path("fd/" + strconv.Itoa(fd))
}

// FDTarget returns what a descriptor refers to, such as a path or "socket:[7]", or "" if it is closed.
func (p Proc) FDTarget(fd int) string {
	target, _ := os.Readlink(p.FDPath(fd))
	return target
}

// FDHasLock reports whether a descriptor holds a file lock.
func (p Proc) FDHasLock(fd int) bool {
	info, _ := p.read("fdinfo/" + strconv.Itoa(fd))
	return strings.Contains(info, "\nlock:")
}

// read returns a file's content. Workers measure memory after most tasks, and os.ReadFile would make three times as
// many system calls, to find the file's size and to offer it to the poller.
func (p Proc) read(name string) (string, error) {
	path := p.Path(name)
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return "", &os.PathError{Op: "open", Path: path, Err: err}
	}
	defer func() { _ = syscall.Close(fd) }()

	var content strings.Builder
	var buffer [4096]byte
	for {
		n, err := syscall.Read(fd, buffer[:])
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return content.String(), &os.PathError{Op: "read", Path: path, Err: err}
		case n == 0:
			return content.String(), nil
		default:
			content.Write(buffer[:n])
		}
	}
}

// readList reads a file of NUL-terminated strings.
func (p Proc) readList(name string) ([]string, error) {
	text, err := p.read(name)
	if err != nil || text == "" {
		return nil, err
	}
	return strings.Split(strings.TrimSuffix(text, "\x00"), "\x00"), nil
}

// listNumbers returns the numeric names in a directory. On error, the result is partial.
func listNumbers(path string) ([]int, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = dir.Close() }()

	names, err := dir.Readdirnames(-1)
	return parseNumbers(names), err
}

func parseNumbers(words []string) []int {
	numbers := make([]int, 0, len(words))
	for _, word := range words {
		if n, err := strconv.Atoi(word); err == nil {
			numbers = append(numbers, n)
		}
	}
	return numbers
}
