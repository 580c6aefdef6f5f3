package parent

import (
	"bytes"
	"cmp"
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

	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/helper/procfs"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// This file finds the process that runs the tasks, and inspects its threads while it cannot respond because a task holds the GIL.

// stackSignal makes the thread that receives it append its stack to stackFile; see gdask_tasks/progressfile.py.
const (
	stackSignal = syscall.Signal(60)
	stackFile   = "../../stack" // relative to a progress file
	dumpTime    = 100 * time.Millisecond
)

// dumping is held while a stack file is in use.
var dumping sync.Mutex

// senderOf returns the process that sent a hello, or 0 if that is unknown. A peer that knows itself by another ID than
// the hello's is a proxy.
func senderOf(first hello) int {
	pid := peeruid.Pid(first.conn.NetConn())
	if ownID(pid) != first.message.Pid {
		return 0
	}
	return pid
}

// ownID returns the ID that a process or thread has in its own PID namespace.
func ownID(id int) int {
	status, _ := procfs.Process(id).Status()
	ids := status.Field("NSpid") // outermost namespace first
	own, _ := strconv.Atoi(ids[strings.LastIndexByte(ids, '\t')+1:])
	return cmp.Or(own, id)
}

// threads maps the IDs by which a process knows its threads to their IDs in the worker's PID namespace.
type threads map[int]int

func threadsOf(pid int) threads {
	all := threads{}
	for _, id := range procfs.Process(pid).ThreadIDs() {
		all[ownID(id)] = id
	}
	return all
}

// writerOf returns the ID of the thread that writes a progress file, or 0.
func (t threads) writerOf(progressFile string) int {
	prefix, _, _ := strings.Cut(filepath.Base(progressFile), "-")
	id, _ := strconv.Atoi(prefix)
	return t[id]
}

// BusyKeys is like [RunningKeys], but returns only the tasks whose threads are using a CPU.
func (p *Programs) BusyKeys(program, directory string) (keys []wire.Key) {
	files, _ := os.ReadDir(directory)
	for _, h := range p.programHosts(program) {
		all := threadsOf(h.pid())
		for _, f := range files {
			stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/stat", h.pid(), all.writerOf(f.Name())))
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
	pid := c.programHost.Pid()
	if os.Truncate(path, 0) != nil || syscall.Tgkill(pid, threadsOf(pid).writerOf(c.progressFile), stackSignal) != nil {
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
