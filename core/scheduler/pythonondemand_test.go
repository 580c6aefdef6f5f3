package scheduler

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// recordingPeer is a worker or nanny that accepts every request.
type recordingPeer struct {
	address string
	ops     chan string
}

func serveRecordingPeer(t *testing.T, s *Scheduler) recordingPeer {
	t.Helper()

	ops := make(chan string, 100)
	address := servePeer(t, s, func(op string) any {
		ops <- op
		return map[string]any{"status": "OK"}
	})
	return recordingPeer{address, ops}
}

func (p recordingPeer) expect(t *testing.T, want string) {
	t.Helper()

	var got []string
	for len(p.ops) > 0 {
		got = append(got, <-p.ops)
	}
	if strings.Join(got, " ") != want {
		t.Errorf("the peer received %q, want %q", got, want)
	}
}

// joinWithNanny registers a worker that offers Python, and fails if a Python plugin is in a reply.
func joinWithNanny(t *testing.T, s *Scheduler, versions wire.Opaque, nannyFields ...any) (worker, nanny recordingPeer) {
	t.Helper()
	worker, nanny = serveRecordingPeer(t, s), serveRecordingPeer(t, s)
	toNanny := mustRequest(t, s, "register_nanny", append(nannyFields, "address", nanny.address, hook.PythonField, true)...)

	start := wire.PythonOnDemand
	if !versions.IsNil() {
		start = wire.PythonDedicated
	}
	extra, err := wire.OpaqueOf(message.OrderedMap{{wire.WorkerPythonStart, start}, {wire.WorkerClass, "subprocess"}})
	if err != nil {
		t.Fatal(err)
	}
	_, toWorker := register(t, s, &wire.RegisterWorker{
		Address:  worker.address,
		Nanny:    wire.StringOpaque(nanny.address),
		Status:   "running",
		NThreads: 1,
		Runtimes: []string{"go", "python"},
		Python:   true,
		Versions: versions,
		Extra:    extra,
	})

	for _, reply := range []map[string]any{toNanny.(map[string]any), toWorker} {
		if plugins, _ := reply[hook.PythonField].(map[string]any); len(plugins) > 0 {
			t.Errorf("a registration was answered with the plugins %v", plugins)
		}
	}
	return worker, nanny
}

func registerPythonPlugins(t *testing.T, s *Scheduler, name string) {
	t.Helper()
	mustRequest(t, s, "register_worker_plugin", "name", name, "plugin", []byte("pickle"))
	mustRequest(t, s, "register_nanny_plugin", "name", name, "plugin", []byte("pickle"))
}

var runPickle = message.OrderedMap{{"op", "run"}, {"function", []byte("pickle")}}

func TestSendersNobody_NoPythonReachesAPlainWorker(t *testing.T) {
	s := start(t, func(o *Options) { o.Programs.Senders = "nobody" })
	registerPythonPlugins(t, s, "early")
	worker, nanny := joinWithNanny(t, s, wire.Opaque{}, wire.WorkerPythonStart, wire.PythonOnDemand)
	registerPythonPlugins(t, s, "late")

	for _, fields := range [][]any{
		{"msg", runPickle},
		{"msg", runPickle, "nanny", true},
		{"msg", runPickle, "workers", []string{worker.address}},
		{"msg", message.OrderedMap{{"op", "upload_file"}}},
	} {
		_, err := requestAsDask(t, s, "broadcast", fields...)
		if err == nil || !strings.Contains(err.Error(), "programs.senders") {
			t.Errorf("broadcast of %v returned %v", fields, err)
		}
	}
	worker.expect(t, "")
	nanny.expect(t, "")

	mustRequest(t, s, "broadcast", "msg", message.OrderedMap{{"op", "run"}, {hook.CallField, "f"}})
	worker.expect(t, "run")
}

func TestSendersNobody_NannyOfAPythonWorkerGetsItsPlugins(t *testing.T) {
	s := start(t, func(o *Options) { o.Programs.Senders = "nobody" })
	mustRequest(t, s, "register_nanny_plugin", "name", "p", "plugin", []byte("pickle"))
	_, nanny := joinWithNanny(t, s, packages(t, "2026.1.0", "3.12"), wire.WorkerPythonStart, wire.PythonOnDemand)

	eventually(t, s, "the nanny gets a request", func() bool { return len(nanny.ops) > 0 })
	nanny.expect(t, "plugin_add")
}

func TestStandby_RequestsSkipAPlainWorker(t *testing.T) {
	s := start(t, nil)
	versions := packages(t, "2026.1.0", "3.12")
	before, nannyBefore := joinWithNanny(t, s, wire.Opaque{})
	python, _ := joinWithNanny(t, s, versions)
	registerPythonPlugins(t, s, "p")
	after, nannyAfter := joinWithNanny(t, s, wire.Opaque{}, wire.WorkerPythonStart, wire.PythonOnDemand)

	mustRequest(t, s, "broadcast", "msg", runPickle)
	mustRequest(t, s, "broadcast", "msg", runPickle, "nanny", true)
	python.expect(t, "plugin-add run")
	for _, p := range []recordingPeer{before, nannyBefore, after, nannyAfter} {
		p.expect(t, "")
	}

	targets, err := requestAsDask(t, s, "ncores_running")
	if err != nil || len(targets) != 1 || targets[python.address] == nil {
		t.Errorf("Python data would go to %v, %v", targets, err)
	}

	mustRequest(t, s, "broadcast", "msg", runPickle, "workers", []string{after.address})
	mustRequest(t, s, "worker_runtime", "address", after.address, "runtime", "python", "versions", versions)
	after.expect(t, "run plugin-add")
}

func TestStandby_BeginsWhileAPythonWorkerStarts(t *testing.T) {
	s := start(t, nil)
	plain, _ := joinWithNanny(t, s, wire.Opaque{})
	mustRequest(t, s, "register_nanny", "address", "tcp://127.0.0.1:1", wire.WorkerPythonStart, wire.PythonDedicated)

	_, err := requestAsDask(t, s, "broadcast", "msg", runPickle)
	if err == nil || !strings.Contains(err.Error(), "--runtimes") {
		t.Errorf("got %v", err)
	}
	plain.expect(t, "")
}
