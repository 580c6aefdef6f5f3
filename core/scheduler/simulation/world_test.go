package simulation

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/journal/memoryfs"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

const (
	schedulerHost    = "127.0.1.1"
	schedulerAddress = "tcp://" + schedulerHost + ":8786"

	workloadTime = 20 * time.Second // for which workloads are repeated and faults injected
	patience     = 4 * time.Minute  // an operation that takes longer hangs
)

// current is the world that is running. Tasks and the scheduler's hooks find it here.
var current atomic.Pointer[world]

func init() {
	journal.SimulatedDirectory = func(path string) journal.FileSystem { return current.Load().disk(path) }
	loop.Created = func(l *loop.Loop) { current.Load().loop = l }
}

// A world is the cluster of one run.
type world struct {
	plan
	*checker
	network         *network
	directory       string // for spilled values, and the files next to the journals
	diskDelay       time.Duration
	stopAt          time.Time
	lastID          atomic.Int64
	pending         sync.WaitGroup // workers that are starting or stopping
	isRolling       atomic.Bool    // a rolling restart is in progress
	runawayTask     atomic.Pointer[runawayTask]
	hasCrashingTask atomic.Bool  // the workload "crashing" has begun
	schedulers      atomic.Int64 // how many have started

	// Only the goroutine that injects faults changes these.
	scheduler        *scheduler.Scheduler
	schedulerProcess *process
	loop             *loop.Loop
	clients          []*client
	disconnectedAt   time.Time // of the latest reset or new scheduler
	hasPausedWorker  bool

	mu        sync.Mutex // guards the fields below
	disks     map[string]*memoryfs.FS
	workers   []*runningWorker    // those that no fault has taken
	processes map[string]*process // of all workers, by address
	handles   []any               // a cleanup outside the bubble must not release an actor while its client is open
}

type runningWorker struct {
	*worker.Running
	name    string
	process *process
	nanny   *nanny // nil unless the plan has rolling restarts
}

type client struct {
	*gdask.Client
	process *process
}

// run simulates a plan.
func run(t *testing.T, p plan) (o outcome) {
	// The fake clock stands still if a goroutine spins, or waits for a mutex whose holder sleeps.
	watchdog := time.AfterFunc(5*time.Minute, func() {
		_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 1)
		panic(fmt.Sprint("the clock stands still: ", p))
	})
	defer watchdog.Stop()

	directory := must(os.MkdirTemp("", "gdask-simulation-")) //nolint:usetesting // t.TempDir would keep the files of all seeds until the end
	defer os.RemoveAll(directory)

	w := &world{plan: p, checker: newChecker(), directory: directory}
	defer func() {
		if blocked := recover(); blocked != nil { // goroutines outlived the bubble
			w.fail(guaranteeCleanup, "", "%v", blocked)
		}
		o = outcome{plan: p, violation: w.violation, history: w.history, totals: w.totals}
	}()

	synctest.Test(t, func(*testing.T) {
		current.Store(w)
		w.start()
		w.work()
		w.stop()
	})
	return o
}

func (w *world) start() {
	rng := w.random("world")
	w.history.start = time.Now()
	w.diskDelay = pick(rng, 0, time.Millisecond, 20*time.Millisecond)
	w.disks = map[string]*memoryfs.FS{}
	w.processes = map[string]*process{}
	w.network = &network{
		plan:      w.plan,
		history:   w.history,
		latency:   pick(rng, 100*time.Microsecond, time.Millisecond, 10*time.Millisecond),
		stalls:    pick(rng, 0, 0.01, 0.05),
		listeners: map[string]*listener{},
	}

	w.startScheduler()
	for range 2 + rng.IntN(2) {
		w.startWorker(1 + rng.IntN(2))
	}
	for i := range 2 {
		direct := pick(rng, nil, new(true), new(false))
		w.clients = append(w.clients, must(w.connect(fmt.Sprint("client", i), "", direct)))
	}
}

// work runs each workload in each client, under the plan's faults.
func (w *world) work() {
	w.stopAt = time.Now().Add(workloadTime)

	var users sync.WaitGroup
	for _, name := range w.workloads {
		for _, c := range w.clients {
			u := &user{world: w, client: c, name: c.process.name + "/" + name}
			u.rng = w.random(u.name)
			users.Go(func() { u.repeat(workloads[name]) })
		}
	}

	w.injectFaults()
	users.Wait()
	w.pending.Wait()
}

func (w *world) stop() {
	w.drainQueue()
	for _, c := range w.clients {
		if err := c.Close(); err != nil && !w.mayHaveCost(w.history.start, lostClient(c.process.host)) {
			w.fail(guaranteeCompletion, "", "%s cannot close: %v", c.process.name, err)
		}
	}
	w.awaitCleanup()

	_ = w.scheduler.Close(context.Background())
	for _, n := range w.workers {
		_ = n.Stop(context.Background(), "worker-replaced")
		n.nanny.stop()
	}

	w.count(func(s *totals) {
		s.seeds = 1
		s.simulated = time.Since(w.history.start)
	})
	sleep(time.Hour) // for the timers of abandoned requests
}

func (w *world) newID() int { return int(w.lastID.Add(1)) }

// disk returns the files of a journal.
func (w *world) disk(path string) *memoryfs.FS {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.disks[path] == nil {
		_ = os.MkdirAll(path, 0o700) // by which the next scheduler finds it
		w.disks[path] = memoryfs.New(nil)
	}

	w.disks[path].SetFaults(0, func(op, _ string) error {
		if op == "sync" {
			sleep(w.diskDelay)
		}
		return nil
	})
	return w.disks[path]
}

func (w *world) startScheduler() {
	w.schedulerProcess = w.network.newProcess("scheduler", schedulerHost)
	machine := state.DefaultConfig()
	machine.Validate = true

	w.scheduler = must(scheduler.New(scheduler.Options{
		State:            &machine,
		Admission:        w.admissionStages(),
		Transports:       w.schedulerProcess.transports(),
		Listen:           []string{schedulerAddress},
		DashboardAddress: "none",
		OTLPEndpoint:     "none",
		StateDirectory:   filepath.Join(w.directory, "state"),
		Logger:           w.logger(w.schedulerProcess),
	}))
	if err := w.scheduler.Start(context.Background()); err != nil {
		panic(fmt.Sprint(w.plan, ": ", err))
	}
	w.schedulers.Add(1)
}

// A worker keeps two large values in memory, and spills the others. Its limit is far above the test's own memory.
const (
	memoryLimit = 1 << 40
	spillAbove  = 2.5 * largeValueSize
)

func (w *world) startWorker(threads int) {
	p := w.network.newProcess(fmt.Sprint("worker", w.newID()), "")
	w.startNamedWorker(p, 9000, p.name, threads)
}

func (w *world) startNamedWorker(p *process, port int, name string, threads int) {
	var supervisor *nanny
	if slices.Contains(w.faults, "rolling-restart") {
		supervisor = w.startNanny(p.host, name, threads)
	}

	err := w.launchWorker(p, port, name, threads, supervisor)
	if err != nil {
		w.fail(guaranteeCompletion, "", "%s cannot start: %v", p.name, err)
		supervisor.stop()
	}
}

// launchWorker runs a worker in p. supervisor may be nil.
func (w *world) launchWorker(p *process, port int, name string, threads int, supervisor *nanny) error {
	address := fmt.Sprintf("tcp://%s:%d", p.host, port)
	w.mu.Lock()
	w.processes[address] = p
	w.mu.Unlock()

	o := worker.StartOptions{Scheduler: schedulerAddress, Name: name, NThreads: threads, ListenAddress: address}
	if supervisor != nil {
		o.Nanny = supervisor.address
	}
	o.Runtimes = []string{"go", batchRuntime}
	o.LocalDirectory = filepath.Join(w.directory, p.name)
	o.Tuning.NoProfiles = true
	o.MemoryLimit = memoryLimit
	o.Memory = new(worker.DefaultMemory())
	o.Memory.Target = spillAbove / memoryLimit
	o.Memory.Interval = time.Minute
	o.Memory.Compression = "none" // by default, it depends on the free space of the real disk

	class := worker.New[struct{}]("simulated", nil, worker.Functions(gdask.Functions()),
		worker.Runtime(batchRuntime, runBatchTask), worker.Transports(p.transports()), worker.Logger(w.logger(p)))
	running, err := class.Start(context.Background(), o)
	if err != nil {
		return err
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.workers = append(w.workers, &runningWorker{running, name, p, supervisor})
	return nil
}

func (w *world) connect(name, host string, direct *bool) (*client, error) {
	p := w.network.newProcess(name, host)
	c, err := gdask.NewClient(context.Background(), schedulerAddress, gdask.ClientOptions{
		Name:            name,
		NotDefault:      true,
		Timeout:         2 * time.Minute,
		DirectToWorkers: direct,
		Transports:      []comm.Transport{p},
		Logger:          w.logger(p),
	})
	return &client{c, p}, err
}

func (w *world) logger(p *process) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: logWriter{w, p}, DisableTime: true})
}

// logWriter adds a process's log to the history.
type logWriter struct {
	world   *world
	process *process
}

func (l logWriter) Write(b []byte) (int, error) {
	if l.process.isDead.Load() {
		return len(b), nil
	}

	line := l.process.name + ": " + strings.TrimSpace(string(b))
	l.world.history.add(entry{text: line})
	if strings.Contains(line, loop.MachineDefect) || mentionsPanic.MatchString(line) {
		l.world.fail(guaranteeResult, "", "%s", line)
	}
	return len(b), nil
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// mentionsPanic matches only the start of a word, since a random ID may contain those letters.
var mentionsPanic = regexp.MustCompile(`\bpanic`)
