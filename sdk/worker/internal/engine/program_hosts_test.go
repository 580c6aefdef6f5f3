package engine

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/child"
	"github.com/gdask/gdask/sdk/worker/options"
)

// otherProgram is the program ID of the test binary when it runs as a program host.
var otherProgram = strings.Repeat("ab", 32)

// programFunctions returns the program host's functions.
func programFunctions() *task.Registry {
	reg := task.NewRegistry()
	for name, f := range map[string]any{
		"pid":          os.Getpid,
		"exit":         os.Exit,
		"wait for end": waitForEnd,
		"bytes":        func(n int) []byte { return make([]byte, n) },
		"log": func(ctx context.Context, text string) (keys []string) {
			w := hook.HostFrom[hook.Worker](ctx)
			w.Logger().Warn(text, "name", w.Name(), "status", w.Status())
			for _, k := range w.Keys() {
				keys = append(keys, k.String())
			}
			return keys
		},
		"print": func(lines int) (int, error) {
			for i := range lines {
				if _, err := fmt.Println("line", i); err != nil {
					return 0, err
				}
			}
			return lines, nil
		},
		"plugin": func() hook.WorkerPlugin { return &loggingPlugin{} },
	} {
		if err := reg.Register(name, f); err != nil {
			panic(err)
		}
	}

	addValueFunctions(reg)
	addFileFunctions(reg)
	return reg
}

// loggingPlugin logs each call it receives.
type loggingPlugin struct{ w hook.Worker }

func (p *loggingPlugin) Setup(_ context.Context, w hook.Worker) error {
	p.w = w
	w.Logger().Info("plugin set up")
	return nil
}

func (p *loggingPlugin) Teardown(context.Context, hook.Worker) error {
	p.w.Logger().Info("plugin torn down")
	return nil
}

func (p *loggingPlugin) Transition(key wire.Key, from, to string) {
	p.w.Logger().Info("plugin follows " + key.String() + " from " + from + " to " + to)
}

// runProgram is the program host's main function.
func runProgram() {
	set, err := comm.NewSet(comm.TCP(), comm.Unix())
	if err == nil {
		err = child.Serve(context.Background(), child.Settings{
			Socket:     os.Getenv(programhost.SocketEnv),
			Token:      os.Getenv(programhost.TokenEnv),
			Registry:   programFunctions(),
			Transports: set,
		})
	}

	if err != nil {
		panic(err)
	}
}

// startWithPrograms starts a worker that can run otherProgram.
func startWithPrograms(t *testing.T, set Settings) (scheduler, *Worker, *fakescheduler.Session) {
	t.Helper()
	return startWithPlugins(t, set, &wire.RegisterWorkerReply{Status: "OK", HeartbeatInterval: 0.5})
}

// startWithPlugins is like startWithPrograms but uses the given registration reply.
func startWithPlugins(t *testing.T, set Settings, reply *wire.RegisterWorkerReply) (scheduler, *Worker, *fakescheduler.Session) {
	t.Helper()

	transports, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}

	set.OpenProgram = func(_ context.Context, id string) (*program.Executable, error) {
		path, err := os.Executable()
		if err != nil {
			return nil, err
		}
		f, err := os.Open(path)
		return &program.Executable{ID: id, Name: "other", Path: path, File: f}, err
	}

	s := newScheduler(t, transports)
	s.OnRegister = func(*wire.RegisterWorker) any { return reply }
	w, ss := s.start(set)
	return s, w, ss
}

func programCall(t *testing.T, function string, args ...any) *task.Call {
	t.Helper()
	c, err := programFunctions().Lookup(function).NewCall(args...)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// callOther asks the worker to call a program host function outside of a task.
func callOther(t *testing.T, w *Worker, function string, args ...any) wire.Opaque {
	t.Helper()

	o, err := programCall(t, function, args...).Encode()
	if err != nil {
		t.Fatal(err)
	}

	response := mustRequest(t, w, "run", map[string]any{"gdask_call": o, hook.ProgramField: otherProgram})
	if status := field(t, response, "status"); status != "OK" {
		t.Fatalf("%s failed: %v", function, field(t, response, "exception_text"))
	}

	result, _ := response.Field("result")
	return result
}

// awaitLog waits until the worker has logged text.
func awaitLog(t *testing.T, w *Worker, lines <-chan struct{}, text string) {
	t.Helper()

	for !slices.ContainsFunc(w.logs.Lines(), func(l string) bool { return strings.Contains(l, text) }) {
		select {
		case <-lines:
		case <-t.Context().Done():
			t.Fatalf("%q was not logged", text)
		}
	}
}

func TestProgramHost_Functions(t *testing.T) {
	_, w, _ := startWithPrograms(t, Settings{StartOptions: options.StartOptions{Name: "w1"}})
	scatter(t, w, "x", "value")

	pid, err := task.DecodeValue(callOther(t, w, "pid"), nil)
	if err != nil || pid == os.Getpid() {
		t.Errorf("called in process %v, %v", pid, err)
	}

	keys, err := task.DecodeValue(callOther(t, w, "log", "hello"), reflect.TypeFor[[]string]())
	if err != nil || !reflect.DeepEqual(keys, []string{"x"}) {
		t.Errorf("the function sees the keys %v, %v", keys, err)
	}
	if all := strings.Join(w.logs.Lines(), "\n"); !strings.Contains(all, "WARNING - hello") ||
		!strings.Contains(all, "name=w1 status=running") {
		t.Errorf("logged:\n%s", all)
	}
	if w.memoryInUse() <= w.settings.Process.memoryOf(w) || w.heartbeatMetrics().Memory <= w.settings.Process.memoryOf(w) {
		t.Error("the memory of the program host does not count")
	}
}

func TestProgramHost_GCBeforeMemoryKill(t *testing.T) {
	memory := options.DefaultMemory()
	memory.Interval = time.Hour // the test triggers the checks itself

	for _, tt := range []struct {
		name  string
		limit int64
		ended []bool // expected state at half-second intervals
	}{
		{"above the threshold", 1 << 40, []bool{false, false, true}},
		{"above the limit", 20 << 20, []bool{true}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var own atomic.Int64
			_, w, _ := startWithPrograms(t, Settings{
				StartOptions: options.StartOptions{MemoryLimit: tt.limit, Options: options.Options{Memory: &memory}},
				Process:      fakeProcess(&own),
			})
			callOther(t, w, "bytes", 1)

			now := time.Now()
			allowed := int64(memory.Terminate * float64(tt.limit))
			w.killLargestProgramHost(allowed-1, now.Add(-time.Hour))
			w.killLargestProgramHost(0, now) // usage briefly dropped below the threshold

			for i, done := range tt.ended {
				w.killLargestProgramHost(allowed-1, now.Add(time.Duration(i)*maxTimeOverThreshold/2))
				if (w.programs.Usage().Memory == 0) != done {
					t.Errorf("moment %d: ended is not %v", i, done)
				}
			}
		})
	}
}

func TestProgramHost_Plugins(t *testing.T) {
	lines := make(chan struct{}, 1)
	logger := hclog.New(&hclog.LoggerOptions{Output: notifier(lines)})
	_, w, _ := startWithPrograms(t, Settings{Logger: logger, Execute: taskFuncs{}.run})
	packed, err := programCall(t, "plugin").Pack()
	if err != nil {
		t.Fatal(err)
	}

	o := mustRequest(t, w, "plugin-add", map[string]any{"name": "p", hook.PluginField: packed, hook.ProgramField: otherProgram})
	if status := field(t, o, "status"); status != "OK" {
		t.Fatalf("%v: %v", status, field(t, o, "exception_text"))
	}

	removal, _ := wire.NewRequest("plugin-remove", "name", "p")
	_, _ = w.python.changePlugin(t.Context(), removal) // concerns only a Python plugin with that name

	w.post([]wire.Msg{compute("a task")})
	awaitLog(t, w, lines, "plugin follows a task from")

	o = mustRequest(t, w, "plugin-remove", map[string]any{"name": "p"})
	if status := field(t, o, "status"); status != "OK" {
		t.Errorf("%v: %v", status, field(t, o, "exception_text"))
	}
	awaitLog(t, w, lines, "plugin torn down")
}

// A plugin registered before the worker joined is set up exactly once, in its own program.
func TestProgramHost_AssignedPlugins(t *testing.T) {
	packed, err := programCall(t, "plugin").Pack()
	if err != nil {
		t.Fatal(err)
	}

	lines := make(chan struct{}, 1)
	_, w, _ := startWithPlugins(t, Settings{Logger: hclog.New(&hclog.LoggerOptions{Output: notifier(lines)})}, &wire.RegisterWorkerReply{
		Status:         "OK",
		WorkerPlugins:  wire.Opaque{Raw: msgp.AppendBytes(msgp.AppendString(msgp.AppendMapHeader(nil, 1), "p"), packed)},
		PluginPrograms: map[string]string{"p": otherProgram},
	})
	awaitLog(t, w, lines, "plugin set up")

	w.installPlugins() // simulate a reconnect
	if n := strings.Count(strings.Join(w.logs.Lines(), "\n"), "plugin set up"); n != 1 {
		t.Errorf("the plugin was set up %d times, want once", n)
	}
}

// notifier is a writer that signals each write.
type notifier chan struct{}

func (n notifier) Write(b []byte) (int, error) {
	select {
	case n <- struct{}{}:
	default:
	}
	return len(b), nil
}

// computeOther returns a compute-task message for a function of otherProgram.
func computeOther(t *testing.T, key, function string, args ...any) *wire.ComputeTask {
	t.Helper()

	c := compute(key)
	c.Program = otherProgram
	var err error
	if c.RunSpec, err = programCall(t, function, args...).Encode(); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestProgramHost_Tasks(t *testing.T) {
	_, w, ss := startWithPrograms(t, Settings{})
	ss.Send(computeOther(t, "pid", "pid"))

	waitFinished(t, ss, "pid")
	if pid := getResult[int](t, w, "pid"); pid == os.Getpid() {
		t.Error("the task ran in the worker's process")
	}

	ss.Send(computeOther(t, "kept", "bytes", 1000))
	waitFinished(t, ss, "kept")
	ss.Send(computeOther(t, "exits", "exit", 7))

	var again *wire.Reschedule
	var lost *wire.ReleaseWorkerData
	ss.WaitFor("the task and the lost result", func(m wire.Msg) bool {
		switch m := m.(type) {
		case *wire.Reschedule:
			again = m
		case *wire.ReleaseWorkerData:
			lost = m
		}
		return again != nil && lost != nil
	})

	if d := again.Death; again.Key.String() != "exits" || d == nil || d.ExitCode != 7 || d.ProgramName != "other" {
		t.Errorf("a task that ends its process is sent back with %+v", again.Death)
	}
	if lost.Key.String() != "kept" {
		t.Errorf("the worker gives up %s, want the result that was in the process", lost.Key)
	}

	ss.Send(computeOther(t, "next", "pid"))
	waitFinished(t, ss, "next")
}

// The program host is killed repeatedly while running many tasks, some of which depend on
// results that are lost with it.
func TestProgramHost_TasksSurviveCrashes(t *testing.T) {
	const n, deaths = 10_000, 3
	_, w, ss := startWithPrograms(t, Settings{StartOptions: options.StartOptions{NThreads: 2}})
	messages := make(map[string]*wire.ComputeTask, n)
	batch := make([]wire.Msg, 0, n)
	for i := range n {
		key := fmt.Sprint("t", i)
		messages[key] = computeOther(t, key, "bytes", i)
		batch = append(batch, messages[key])
	}

	ss.Send(batch...)

	inMemory := make(map[string]bool, n)
	blamed, killed := 0, 0

	// The messages may lag far behind the worker. Only a lost result that is back shows that a killed process was replaced.
	lost := map[string]bool{}
	replaced := true
	for len(inMemory) < n || !replaced {
		switch m := fakescheduler.Receive[wire.Msg](ss).(type) {
		case *wire.TaskFinished:
			inMemory[m.Key.String()] = true
			replaced = replaced || lost[m.Key.String()]
		case *wire.TaskErred:
			t.Errorf("%s failed: %s", m.Key, m.ExceptionText)
		case *wire.Reschedule:
			blamed++
			if m.Death == nil || m.Death.Signal != "killed" {
				t.Errorf("%s is sent back with %+v", m.Key, m.Death)
			}
			ss.Send(messages[m.Key.String()])
		case *wire.ReleaseWorkerData:
			delete(inMemory, m.Key.String())
			lost[m.Key.String()] = true
			ss.Send(messages[m.Key.String()])
		}

		if replaced && killed < deaths && len(inMemory) > (killed+1)*n/10 {
			pid, err := task.DecodeValue(callOther(t, w, "pid"), nil)
			if err == nil {
				err = syscall.Kill(pid.(int), syscall.SIGKILL)
			}
			if err != nil {
				t.Fatal(err)
			}

			killed++
			replaced = false
			clear(lost)
		}
	}

	if blamed > 2*deaths {
		t.Errorf("%d tasks are blamed for %d deaths, while two run at a time", blamed, deaths)
	}

	for _, i := range []int{0, 1, n / 2, n - 1} {
		if got := getResult[[]byte](t, w, fmt.Sprint("t", i)); len(got) != i {
			t.Errorf("result %d has %d bytes", i, len(got))
		}
	}
}

func TestProgramHost_CallStacks(t *testing.T) {
	_, w, ss := startWithPrograms(t, Settings{})
	ss.Send(computeOther(t, "waits", "wait for end"))

	var stacks string
	for !strings.Contains(stacks, "waitForEnd") { // wait for the task to start
		stacks = string(mustRequest(t, w, "call_stack", nil).Raw)
	}
	if !strings.Contains(stacks, "waits") {
		t.Errorf("no task is named in %q", stacks)
	}
	ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("waits")}})
}

func waitForEnd(ctx context.Context) { <-ctx.Done() }

func TestProgramHost_KilledOverMemoryLimit(t *testing.T) {
	var own atomic.Int64 // memory use of the worker process itself
	memory := options.DefaultMemory()
	_, w, ss := startWithPrograms(t, Settings{
		StartOptions: options.StartOptions{MemoryLimit: 300 << 20, Options: options.Options{Memory: &memory}},
		Process:      fakeProcess(&own),
	})
	ss.Send(computeOther(t, "hog", "fill", "x", 600<<20))

	m := fakescheduler.Receive[*wire.Reschedule](ss)
	if d := m.Death; m.Key.String() != "hog" || d == nil || !d.OutOfMemory ||
		!strings.Contains(d.Cause, "(memory limit 285.00 MiB)") {
		t.Errorf("%s is sent back with %+v", m.Key, m.Death)
	}
	if w.Status() == "closing" {
		t.Error("the worker ends too")
	}
}

func TestProgramHost_SchedulerPolicy(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	s.Replies = map[string]any{"program_find": &delivery.FindReply{Elsewhere: true}}

	_, ss := s.start(Settings{})
	if ss.Registration.Platform != runtime.GOOS+"/"+runtime.GOARCH {
		t.Errorf("the worker registers as %q", ss.Registration.Platform)
	}

	ss.Send(computeOther(t, "a", "pid"))
	if m := fakescheduler.Receive[*wire.Reschedule](ss); m.Key.String() != "a" {
		t.Errorf("%s is rescheduled, want the task whose program was built for others", m.Key)
	}

	s.Configure(func() {
		s.Replies["program_find"] = wire.FailureOf(errors.New("this program is refused"))
	})

	b := computeOther(t, "b", "pid")
	b.Program = strings.Repeat("cd", 32)

	ss.Send(b)
	if m := waitFailed(t, ss, "b"); !strings.Contains(m.ExceptionText, "this program is refused") {
		t.Errorf("the error is %q", m.ExceptionText)
	}
}

func TestProgramPeers_WorkerServesItsDownload(t *testing.T) {
	const content = "layer"
	file := delivery.Executable{ID: fmt.Sprintf("%x", sha256.Sum256([]byte(content))), Size: int64(len(content))}

	var settings Settings
	settings.Programs.Directory = filepath.Join(t.TempDir(), "store")
	w, _ := newScheduler(t, tcpTransport(t)).start(settings)

	var announced delivery.Read
	fetcher := w.newFetcher()
	fetcher.Call = func(_ context.Context, request wire.Msg, reply wire.Body) error {
		announced = *request.(*delivery.Read)
		reply.(*delivery.ReadReply).Data = []byte(content)
		return nil
	}

	f, err := fetcher.OpenData(t.Context(), file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	pool := wire.NewPool(w.dial, w.settings.Wire, 1)
	defer pool.Close()

	reply := new(delivery.ReadReply)
	err = pool.Call(t.Context(), announced.Peer, &delivery.Read{ID: file.ID, Raw: true, Ticket: announced.Ticket}, reply)
	if err != nil || string(reply.Data) != content {
		t.Errorf("got %q, %v", reply.Data, err)
	}
}
