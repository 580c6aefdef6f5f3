package engine

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
)

// pythonArgument makes the test binary act as the Python process.
const pythonArgument = "python"

// runPython fakes the Python process. It echoes each Dask message and returns a task's
// run spec as its result.
func runPython() {
	control := connectPython(programhost.Hello{
		Connection:    programhost.ControlConnection,
		Version:       programhost.Version,
		OldestVersion: programhost.OldestVersion,
		Functions:     []programhost.Function{{Name: "dask"}},
		Operations:    []string{programhost.OpForward},
	})

	for {
		var m programhost.ToHost
		if control.RecvValue(&m) != nil || m.Stop != nil {
			return
		}
		if m.Welcome != nil {
			go runPythonTasks(connectPython(programhost.Hello{Connection: programhost.WorkConnection}))
		}

		if r := m.Request; r != nil {
			response := &programhost.Answer{ID: r.ID, Body: r.Body}
			if r.Op == programhost.OpPluginAdd {
				response.Body, _ = wire.OpaqueOf(map[string]any{"status": "OK"})
			}
			if m, err := wire.DecodeFrames(r.Body.Frames[min(1, len(r.Body.Frames)):]); err == nil {
				handleInPython(response, m)
			}
			_ = control.SendValue(&programhost.ToWorker{Answer: response})
		}
	}
}

// handleInPython reports the preloads in the versions field, and exits on request.
func handleInPython(response *programhost.Answer, m wire.Opaque) {
	switch op, _ := m.Field("op"); op.Text() {
	case "gdask-start":
		versions, _ := m.Field("preload")
		if version := os.Getenv(fakeVersionEnv); version != "" {
			versions, _ = wire.OpaqueOf(map[string]any{"packages": map[string]any{"python": version}})
		}

		started, _ := wire.NewRequest("", "status", "OK", "name", 7, "versions", versions,
			"resources", map[string]float64{"GPU": 1})
		response.Body, _ = framesOf(started)
	case "die":
		os.Exit(3)
	}
}

// withPython returns settings that use the test binary as the Python process.
func withPython() Settings {
	return Settings{
		Runtimes: exec.Runtimes{exec.GoRuntime(), {Name: exec.RuntimePython, Host: PythonHost}},
		Python: PythonSettings{Required: true, Command: func(context.Context, string, []string) (string, []string, error) {
			path, err := os.Executable()
			return path, []string{pythonArgument}, err
		}},
	}
}

func runPythonTasks(c *wire.Conn) {
	for {
		var m programhost.ToHost
		if c.RecvValue(&m) != nil {
			return
		}

		var results []programhost.Result
		for _, r := range m.Runs {
			results = append(results, programhost.Result{
				Run:     r.ID,
				Value:   r.Call,
				Type:    "str",
				Nbytes:  1,
				Start:   1,
				Stop:    2,
				Class:   wire.BytesOpaque([]byte("class")),
				Pickled: wire.BytesOpaque([]byte("value")),
			})
		}

		if len(results) > 0 {
			_ = c.SendValue(&programhost.ToWorker{Results: results})
		}
	}
}

func connectPython(hello programhost.Hello) *wire.Conn {
	nc, err := net.Dial("unix", os.Getenv(programhost.SocketEnv))
	if err != nil {
		panic(err)
	}

	c := wire.NewPlainConn(nc, wire.Settings{})
	hello.Token = os.Getenv(programhost.TokenEnv)
	if err := c.SendValue(&programhost.ToWorker{Hello: &hello}); err != nil {
		panic(err)
	}
	return c
}

func TestPython_ReceivesTasksAndRequests(t *testing.T) {
	set, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}

	plugins, err := wire.OpaqueOf(map[string]any{"assigned": []byte("pickled")})
	if err != nil {
		t.Fatal(err)
	}

	s := newScheduler(t, set)
	registered := make(chan *wire.RegisterWorker, 1)
	s.OnRegister = func(m *wire.RegisterWorker) any {
		registered <- m
		return &wire.RegisterWorkerReply{Status: "OK", HeartbeatInterval: 0.5, PythonPlugins: plugins}
	}

	settings := withPython()
	settings.Preload.Names = []string{"module"}
	w, session := s.start(settings)
	m := <-registered
	if !m.Python || !slices.Equal(m.Runtimes, []string{"go", "python"}) || m.Resources["GPU"] != 1 {
		t.Errorf("registered with runtimes %q, python %v, resources %v", m.Runtimes, m.Python, m.Resources)
	}
	if got := fmt.Sprint(decodeAny(t, m.Name), decodeAny(t, m.Versions)); got != "7 [module]" {
		t.Errorf("the name and the preloads of the Python process are %s", got)
	}
	if !w.programs.HasPlugin(PythonHost, "assigned") {
		t.Error("the scheduler's plugin is not there")
	}

	task := compute("x")
	task.Runtime = ""
	task.RunSpec = wire.StringOpaque("a task")
	w.post([]wire.Msg{task})

	finished := waitFinished(t, session, "x")
	if got := decodeAny(t, finished.Type); string(got.([]byte)) != "class" || finished.Value == nil ||
		string(decodeAny(t, *finished.Value).([]byte)) != "value" {
		t.Errorf("the report has the class %v and the value %v", got, finished.Value)
	}
	if got := getResult[string](t, w, "x"); got != "a task" {
		t.Errorf("the result is %q", got)
	}
	if got := field(t, mustRequest(t, w, "shuffle_receive", map[string]any{"data": []byte("part")}), "data"); string(got.([]byte)) != "part" {
		t.Errorf("an operation that only Python knows was answered with %v", got)
	}
	if response, err := request(t, w, "run", map[string]any{hook.CallField: []byte("bad")}); err == nil {
		t.Errorf("a call of a Go function went to Python: %v", decodeAny(t, response))
	}
}

func TestPython_CrashStopsWorker(t *testing.T) {
	set, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}

	w, session := newScheduler(t, set).start(withPython())
	if _, err := w.python.send(t.Context(), &wire.UnknownMsg{Name: "die"}); err == nil {
		t.Error("a process that has ended has answered")
	}

	waitStopped(t, w)
	if exit, ok := errors.AsType[*parent.ExitError](w.Err()); !ok || exit.Code != 3 {
		t.Errorf("the worker has ended with %v", w.Err())
	}
	if ops := fakescheduler.OpsOf(session.WaitClosed()); slices.Contains(ops, "close-stream") {
		t.Errorf("the worker has left in order, after which nobody is blamed: %q", ops)
	}
}
