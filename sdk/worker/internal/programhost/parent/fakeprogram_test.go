package parent

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// The test binary doubles as a fake program host when a worker starts it.
func TestMain(m *testing.M) {
	if os.Getenv(programhost.SocketEnv) != "" {
		runFakeProgramHost()
		return
	}
	_ = os.Setenv("GORACE", "atexit_sleep_ms=0") // otherwise each fake program host takes a second to exit
	goleak.VerifyTestMain(m)
}

// fakeProgramHost implements the contract. Its functions are commands such as "return 5";
// see call.
type fakeProgramHost struct {
	control   *wire.Conn
	shares    bool // large frames use shared memory
	maxRuns   int
	held      []byte
	responses chan *programhost.Answer

	mu        sync.Mutex
	values    map[uint64]any
	cancelled map[uint64]chan string
}

// Environment variables that configure the fake program host.
const (
	maxRunsEnv   = "TEST_MAX_RUNS"
	noSharingEnv = "TEST_NO_SHARING" // if set, disable shared memory, like older program hosts
	maxWorkEnv   = "TEST_MAX_WORK"   // maximum work connections to open; default as many as requested
	startEnv     = "TEST_START"      // startup failure to simulate; see runFakeProgramHost
)

func runFakeProgramHost() {
	switch os.Getenv(startEnv) {
	case "exit": // exit before connecting
		fmt.Fprintln(os.Stderr, "error while loading shared libraries: libx.so")
		os.Exit(127)
	case "silent":
		<-time.After(time.Hour) // without cgo, select {} would abort with a deadlock
	case "killed":
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	case "late": // the directory is removed before it connects
		_ = os.RemoveAll(filepath.Dir(os.Getenv(programhost.SocketEnv)))
		os.Exit(1)
	}

	version := programhost.Version
	if os.Getenv(startEnv) == "old" { // use a version that the worker does not support
		version = 0
	}

	h := &fakeProgramHost{
		values:    map[uint64]any{},
		cancelled: map[uint64]chan string{},
		responses: make(chan *programhost.Answer, 1),
	}
	h.maxRuns, _ = strconv.Atoi(os.Getenv(maxRunsEnv))

	h.control = h.connect(&programhost.Hello{
		Connection:    programhost.ControlConnection,
		Version:       version,
		OldestVersion: version,
		Pid:           os.Getpid(),
		Language:      "test",
		MaxRuns:       h.maxRuns,
		Operations:    []string{programhost.OpGather},
	})

	opened, maxWork := 0, 0
	_, _ = fmt.Sscan(os.Getenv(maxWorkEnv), &maxWork)

	for {
		var m programhost.ToHost
		if h.control.RecvValue(&m) != nil {
			os.Exit(0)
		}
		if m.Welcome != nil {
			h.shares = m.Welcome.SharedMemory && os.Getenv(noSharingEnv) == ""
			m.Connect += m.Welcome.Connections
		}

		for range m.Connect {
			opened++
			if maxWork == 0 || opened <= maxWork {
				go h.work()
			}
		}

		h.release(m.Release)
		for _, c := range m.Cancel {
			h.cancel(c.Run) <- c.Cause
		}

		if r := m.Request; r != nil {
			if r.ID != 0 {
				h.send(h.control, &programhost.ToWorker{Answer: h.response(r)})
			} else {
				fmt.Println("told", r.Op)
			}
		}

		if m.Answer != nil {
			h.responses <- m.Answer
		}
		if m.Stop != nil {
			os.Exit(0)
		}
	}
}

func (h *fakeProgramHost) response(r *programhost.Request) *programhost.Answer {
	a := &programhost.Answer{ID: r.ID}
	switch r.Op {
	case "echo":
		a.Body = r.Body
	case programhost.OpPluginAdd, programhost.OpPluginRemove:
		fmt.Println(r.Op, r.Body.Text())
		if path, ok := strings.CutPrefix(r.Body.Text(), "once "); ok { // the second program host to receive it dies
			if os.Mkdir(path, 0o700) != nil {
				os.Exit(5)
			}
		}
		a.Body, _ = wire.OpaqueOf(map[string]any{"status": "OK", "transitions": true})
	case programhost.OpGather: // the peer name selects the behavior
		var g programhost.Gather
		if err := wire.DecodeBody(r.Body, &g); err != nil || g.Peer != "sends" {
			a.Error = "the peer " + g.Peer
			break
		}
		h.keep(g.Handle, make([]byte, 1000))
		a.Body, _ = wire.OpaqueOf(1000)
	default:
		a.Error = "unknown operation " + r.Op
	}

	return a
}

func (h *fakeProgramHost) connect(hello *programhost.Hello) *wire.Conn {
	nc, err := net.Dial("unix", os.Getenv(programhost.SocketEnv))
	if err != nil {
		panic(err)
	}

	c := wire.NewPlainConn(nc, wire.Settings{})
	hello.Token = os.Getenv(programhost.TokenEnv)
	hello.SharedMemory = os.Getenv(noSharingEnv) == ""
	h.send(c, &programhost.ToWorker{Hello: hello})
	return c
}

func (h *fakeProgramHost) send(c *wire.Conn, m *programhost.ToWorker) {
	if err := c.SendValue(m); err != nil {
		os.Exit(0)
	}
}

func (h *fakeProgramHost) cancel(run uint64) chan string {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.cancelled[run] == nil {
		h.cancelled[run] = make(chan string, 1)
	}
	return h.cancelled[run]
}

func (h *fakeProgramHost) keep(handle uint64, v any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.values[handle] = v
}

func (h *fakeProgramHost) value(handle uint64) any {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.values[handle]
}

func (h *fakeProgramHost) release(handles []uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, id := range handles {
		if _, ok := h.values[id]; !ok {
			panic(fmt.Sprint("released the unknown handle ", id))
		}
		delete(h.values, id)
	}
}

func (h *fakeProgramHost) work() {
	c := h.connect(&programhost.Hello{Connection: programhost.WorkConnection})
	if h.shares {
		c.ShareMemory()
	}

	for {
		var m programhost.ToHost
		if c.RecvValue(&m) != nil {
			return
		}
		if m.NoFiles {
			c.PauseSharing()
		}
		h.release(m.Release)

		response := &programhost.ToWorker{}
		for _, id := range m.Get {
			o, _ := task.EncodeValue(h.value(id))
			response.Values = append(response.Values, programhost.Value{Value: o})
		}

		for i := range m.Runs {
			for _, in := range m.Runs[i].Inputs {
				if in.Handle != 0 && !in.Value.IsZero() {
					v, _ := task.DecodeValue(in.Value, nil)
					h.keep(in.Handle, v)
				}
			}
		}

		for i := range m.Runs {
			response.Results = append(response.Results, h.call(c, &m.Runs[i]))
		}
		h.send(c, response)
	}
}

// call executes the command in a run, such as "return 5".
func (h *fakeProgramHost) call(c *wire.Conn, run *programhost.Run) programhost.Result {
	r := programhost.Result{Run: run.ID, Type: "int"}
	name, arg, _ := strings.Cut(run.Call.Text(), " ")
	n, _ := strconv.Atoi(arg)
	switch name {
	case "return":
	case "keep": // store a value of n bytes, each set to 7
		h.keep(run.ID, bytes.Repeat([]byte{7}, n))
		r.Kept = true
		r.Type = "[]uint8"
		r.Nbytes = int64(n)
		return r
	case "copy": // store the value and also send a copy inline
		h.keep(run.ID, 1)
		r.Kept = true
		r.Value, _ = task.EncodeValue(2)
		return r
	case "lengths": // total length of the inputs
		n = 0

		for _, in := range run.Inputs {
			v := h.value(in.Handle)
			if in.Handle == 0 {
				v, _ = task.DecodeValue(in.Value, nil)
			}
			b, _ := v.([]byte)
			n += len(b)
		}
	case "handles": // number of stored values
		h.mu.Lock()
		n = len(h.values)
		h.mu.Unlock()
	case "variable":
		r.Type = "string"
		r.Value, _ = task.EncodeValue(os.Getenv(arg))
		return r
	case "name":
		r.Type = "string"
		r.Value, _ = task.EncodeValue(os.Args[0])
		return r
	case "pid":
		n = os.Getpid()
	case "print":
		fmt.Println(arg)
	case "hold": // allocate n MB
		h.held = bytes.Repeat([]byte{1}, n<<20)
	case "subprocess": // start one that holds n MB
		child := exec.Command("sh", "-c", `held=$(head -c "$0"M /dev/zero | tr '\0' x); echo; sleep 3600; : "$held"`, arg)
		ready, _ := child.StdoutPipe()
		_ = child.Start()
		_, _ = ready.Read(make([]byte, 1))
	case "ask": // send a request to the worker
		h.send(h.control, &programhost.ToWorker{Request: &programhost.Request{ID: 7, Op: arg, Run: run.ID}})
		a := <-h.responses
		r.Value = a.Body
		if a.Error != "" {
			r.Outcome = programhost.Failed
			r.Failure = &programhost.Failure{Text: a.Error}
		}
		return r
	case "flood": // send requests without reading the responses
		for id := uint64(100); ; id++ {
			h.send(h.control, &programhost.ToWorker{Request: &programhost.Request{ID: id, Op: "x"}})
		}
	case "exit":
		fmt.Fprintln(os.Stderr, "giving up")
		os.Exit(n)
	case "wait": // block until cancelled
		r.Outcome = programhost.Failed
		r.Failure = &programhost.Failure{Text: <-h.cancel(run.ID)}
		return r
	case "secede":
		h.send(c, &programhost.ToWorker{Results: []programhost.Result{{Run: run.ID, Outcome: programhost.Seceded}}})
		<-h.cancel(run.ID)
	}

	r.Value, _ = task.EncodeValue(n)
	return r
}
