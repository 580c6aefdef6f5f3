package parent

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// This file inspects the threads of a Python process that cannot respond, because a task holds the GIL.

// stackSignal makes the thread that receives it append its stack to stackFile; see gdask_tasks/progressfile.py.
const (
	stackSignal = syscall.Signal(60)
	stackFile   = "../../stack" // relative to a progress file
	dumpTime    = 100 * time.Millisecond
)

// dumping is held while a stack file is in use.
var dumping sync.Mutex

// threadOf returns the ID of the thread that writes a progress file, or 0.
func threadOf(progressFile string) int {
	prefix, _, _ := strings.Cut(filepath.Base(progressFile), "-")
	id, _ := strconv.Atoi(prefix)
	return id
}

// BusyKeys is like [RunningKeys], but returns only the tasks whose threads are using a CPU.
func (p *Programs) BusyKeys(program, directory string) (keys []wire.Key) {
	files, _ := os.ReadDir(directory)
	for _, h := range p.programHosts(program) {
		for _, f := range files {
			stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/stat", h.Pid(), threadOf(f.Name())))
			thread, _ := readProgress(filepath.Join(directory, f.Name()))
			if key, _, err := wire.ParseKey(thread.key); err == nil && !msgp.IsNil(thread.key) && bytes.Contains(stat, []byte(") R ")) {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// dumpStack returns the stack of the connection's thread, outermost call first, if it is executing a run.
func (c *Connection) dumpStack(run uint64) string {
	dumping.Lock()
	defer dumping.Unlock()

	if thread, err := readProgress(c.progressFile); err != nil || thread.lastStarted != run {
		return ""
	}

	// The file exists only if the process handles the signal, which would otherwise kill it.
	path := filepath.Join(c.progressFile, stackFile)
	if os.Truncate(path, 0) != nil || syscall.Tgkill(c.programHost.Pid(), threadOf(c.progressFile), stackSignal) != nil {
		return ""
	}

	_ = wait.Sleep(c.programHost.ctx, dumpTime) // nothing marks the end of a dump
	dump, _ := os.ReadFile(path)

	var calls []string
	for line := range strings.Lines(string(dump)) {
		if strings.Contains(line, "/gdask_tasks/stopping.py") { // it calls the task
			break
		}
		if strings.HasPrefix(line, "  File ") {
			calls = append(calls, line)
		}
	}
	slices.Reverse(calls)
	return strings.Join(calls, "")
}
