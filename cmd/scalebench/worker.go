//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// simulateCommand is the first argument of a process that simulates workers.
const simulateCommand = "simulate-workers"

const (
	workerThreads  = 2
	workerMemory   = 16 << 30
	workersPerHost = 8
	licenseEvery   = 20 // one in so many workers has the resource "license"
	resultBytes    = 8

	concurrentJoins = 50 // in each process
)

var emptyMap = wire.Opaque{Raw: msgp.AppendMapHeader(nil, 0)}

func workerName(index int) string { return fmt.Sprint("w", index) }

// hostOf returns a worker's loopback address. Each has its own range of ephemeral ports.
func hostOf(index int) string {
	host := index / workersPerHost
	return fmt.Sprintf("127.1.%d.%d", host/250, host%250+1)
}

func unixSeconds(t time.Time) float64 { return float64(t.UnixNano()) / 1e9 }

// simulateWorkers runs the workers in "ADDRESS FIRST END", and prints a line when all have joined.
func simulateWorkers(ctx context.Context, spec string) error {
	var scheduler string
	var first, end int
	if _, err := fmt.Sscan(spec, &scheduler, &first, &end); err != nil {
		return err
	}

	settings := wire.Settings{HandshakeTimeout: time.Minute}
	if token := os.Getenv("GDASK_TOKEN"); token != "" {
		settings.Access = security.Options{Token: token}.Access()
	}

	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	joining := make(chan struct{}, concurrentJoins)
	joined := make(chan error, end-first)

	for index := first; index < end; index++ {
		joining <- struct{}{}
		running.Go(func() {
			w := &worker{index: index, scheduler: scheduler, settings: settings}
			w.run(ctx, func(err error) {
				<-joining
				joined <- err
			})
		})
	}

	for range end - first {
		if err := <-joined; err != nil {
			return fmt.Errorf("registering a worker: %w", err)
		}
	}

	fmt.Println("joined")
	running.Wait()
	return nil
}

// worker has the connections, heartbeats and queue of a real worker, but runs and transfers nothing.
// A task waits for the milliseconds at the end of its key, and its result is the worker's index.
type worker struct {
	index     int
	scheduler string
	settings  wire.Settings
	address   string
	isGDask   bool // whether the scheduler is
	stream    *wire.Stream

	mu        sync.Mutex
	free      wire.Resources
	queue     []*wire.ComputeTask // by priority
	executing map[*wire.ComputeTask]time.Time
	results   map[wire.Key]bool
}

func (w *worker) dial(ctx context.Context, address string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(hostOf(w.index))}}
	return dialer.DialContext(ctx, "tcp", strings.TrimPrefix(address, "tcp://"))
}

// run calls registered once the worker has joined or failed to, and returns when the worker has left.
func (w *worker) run(ctx context.Context, registered func(error)) {
	// The scheduler connects to a worker's port to tell an exit from an outage.
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", hostOf(w.index)+":0")
	if err != nil {
		registered(err)
		return
	}

	var accepting sync.WaitGroup
	defer accepting.Wait()
	defer func() { _ = listener.Close() }()

	accepting.Go(func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			_ = c.Close()
		}
	})

	w.address = "tcp://" + listener.Addr().String()
	conn, interval, err := w.register(ctx)
	registered(err)
	if err == nil {
		w.serve(ctx, conn, interval)
	}
}

func (w *worker) register(ctx context.Context) (_ *wire.Conn, heartbeatInterval float64, _ error) {
	socket, err := w.dial(ctx, w.scheduler)
	if err != nil {
		return nil, 0, err
	}
	conn, err := wire.NewConn(ctx, socket, w.settings)
	if err != nil {
		return nil, 0, err
	}

	w.isGDask = conn.Peer().GDask
	w.executing = map[*wire.ComputeTask]time.Time{}
	w.results = map[wire.Key]bool{}

	resources := wire.Resources{"GPU": 1}
	if w.index%licenseEvery == 0 {
		resources["license"] = workerThreads
	}
	w.free = wire.Resources{wire.ThreadsResource: workerThreads, wire.MemoryResource: workerMemory}
	maps.Copy(w.free, resources)

	m := &wire.RegisterWorker{
		Address: w.address, Name: wire.StringOpaque(workerName(w.index)), ServerID: workerName(w.index),
		Status: "running", NThreads: workerThreads, MemoryLimit: workerMemory, Resources: resources,
		Now: unixSeconds(time.Now()), Services: emptyMap, Versions: emptyMap, Extra: emptyMap, Metrics: w.heartbeat().Metrics,
	}
	if w.isGDask {
		m.Runtimes = []string{"go", "command"}
		m.Platform = runtime.GOOS + "/" + runtime.GOARCH
		m.Extra, err = wire.OpaqueOf(map[string]any{
			"gdask_reservable_memory": workerMemory, "gdask_hostname": hostOf(w.index),
			"gdask_lifetime": 86_400.0, "gdask_seconds_left": 86_400.0 - float64(w.index),
		})
		if err != nil {
			return nil, 0, err
		}
	}

	var reply wire.RegisterWorkerReply
	if err := conn.Call(m, &reply); err != nil {
		return nil, 0, err
	}
	if reply.Status != "OK" {
		return nil, 0, fmt.Errorf("refused: %s%s", reply.Message, reply.Error)
	}
	return conn, reply.HeartbeatInterval, nil
}

// serve handles the scheduler's messages until it closes the worker or the connection.
func (w *worker) serve(ctx context.Context, conn *wire.Conn, heartbeatInterval float64) {
	w.stream = wire.NewStream(conn)

	var heartbeats sync.WaitGroup
	defer heartbeats.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	context.AfterFunc(ctx, func() { _ = conn.Close() })
	heartbeats.Go(func() { w.sendHeartbeats(ctx, heartbeatInterval) })

	for {
		in, err := conn.Recv()
		if err != nil || !w.handle(in.Msgs) {
			return
		}
	}
}

func (w *worker) sendHeartbeats(ctx context.Context, interval float64) {
	pool := wire.NewPool(w.dial, w.settings, 0)
	defer func() { _ = pool.Close() }()

	for wait.Sleep(ctx, time.Duration(interval*float64(time.Second))) == nil {
		var reply wire.HeartbeatReply
		if err := pool.Call(ctx, w.scheduler, w.heartbeat(), &reply); err == nil {
			interval = cmp.Or(reply.HeartbeatInterval, interval)
		}
	}
}

func (w *worker) heartbeat() *wire.HeartbeatWorker {
	w.mu.Lock()
	defer w.mu.Unlock()

	durations := msgp.AppendMapHeader(nil, uint32(len(w.executing)))
	for t, start := range w.executing {
		durations = msgp.AppendFloat64(append(durations, t.Key...), time.Since(start).Seconds())
	}

	now := unixSeconds(time.Now())
	return &wire.HeartbeatWorker{
		Address: w.address, Now: now, Executing: wire.Opaque{Raw: durations}, Extensions: emptyMap,
		Metrics: wire.Metrics{
			Memory: 50e6, Bandwidth: 100e6, Time: now,
			Executing: len(w.executing), Ready: len(w.queue), InMemory: len(w.results),
		},
	}
}

// handle reports whether the worker continues.
func (w *worker) handle(messages []wire.Msg) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, m := range messages {
		switch m := m.(type) {
		case *wire.ComputeTask:
			w.fetch(m.WhoHas)
			w.enqueue(m)
		case *wire.AcquireReplicas:
			w.fetch(m.WhoHas)
		case *wire.FreeKeys:
			w.release(m.Keys, m.StimulusID)
		case *wire.RemoveReplicas:
			w.release(m.Keys, m.StimulusID)
		case *wire.StealRequest:
			w.stream.Send(&wire.StealResponse{Key: m.Key, State: w.giveUp(m.Key), StimulusID: m.StimulusID})
		case *wire.WorkerStatusChange:
			w.stream.Send(m)
		case *wire.CloseWorker:
			return false
		}
	}

	w.startTasks()
	return true
}

func (w *worker) fetch(inputs wire.KeyAddresses) {
	var fetched []wire.Key
	for _, input := range inputs {
		if !w.results[input.Key] {
			w.results[input.Key] = true
			fetched = append(fetched, input.Key)
		}
	}

	if fetched != nil {
		w.stream.Send(&wire.AddKeys{Keys: fetched, StimulusID: "fetched"})
	}
}

func (w *worker) enqueue(t *wire.ComputeTask) {
	i, _ := slices.BinarySearchFunc(w.queue, t, func(a, b *wire.ComputeTask) int {
		return cmp.Or(slices.Compare(a.Priority, b.Priority), -1)
	})
	w.queue = slices.Insert(w.queue, i, t)
}

func (w *worker) release(keys []wire.Key, stimulus string) {
	for _, key := range keys {
		if w.giveUp(key) == "memory" {
			delete(w.results, key)
			w.stream.Send(&wire.ReleaseWorkerData{Key: key, StimulusID: stimulus})
		}
	}
}

// giveUp drops a task that has not started, and returns the state that it had.
func (w *worker) giveUp(key wire.Key) string {
	if w.results[key] {
		return "memory"
	}

	if i := slices.IndexFunc(w.queue, func(t *wire.ComputeTask) bool { return t.Key == key }); i >= 0 {
		w.queue = slices.Delete(w.queue, i, i+1)
		return "ready"
	}

	for t := range w.executing {
		if t.Key == key {
			return "executing"
		}
	}
	return "released"
}

func (w *worker) startTasks() {
	for len(w.queue) > 0 {
		t := w.queue[0]
		needs := wire.Resources{wire.ThreadsResource: 1}
		maps.Copy(needs, t.ResourceRestrictions)

		for name, amount := range needs {
			if w.free[name] < amount {
				return
			}
		}
		for name, amount := range needs {
			w.free[name] -= amount
		}

		w.queue = w.queue[1:]
		w.executing[t] = time.Now()
		time.AfterFunc(durationOf(t), func() { w.finish(t, needs) })
	}
}

// durationOf reads a task's duration from its key, or from the item of a batch.
func durationOf(t *wire.ComputeTask) time.Duration {
	text := t.Key.String()
	if t.Item != nil {
		text = t.Item.Fields[0]
	}

	milliseconds, _ := strconv.Atoi(text[strings.LastIndex(text, "-")+1:])
	return time.Duration(milliseconds) * time.Millisecond
}

func (w *worker) finish(t *wire.ComputeTask, held wire.Resources) {
	w.mu.Lock()
	defer w.mu.Unlock()

	start, stop := unixSeconds(w.executing[t]), unixSeconds(time.Now())
	m := &wire.TaskFinished{
		Key: t.Key, RunID: t.RunID, Status: "OK", Nbytes: resultBytes, Typename: "int", Metadata: emptyMap, StimulusID: "finished",
		StartStops: []wire.StartStop{{Action: "compute", Start: start, Stop: stop}},
	}
	if w.isGDask {
		m.Value = &wire.Opaque{Raw: msgp.AppendInt(nil, w.index)}
	}
	if t.Item != nil {
		m.Outcome = &wire.Outcome{Number: uint64(t.RunID), Task: t.Item.Task, Start: start, Stop: stop}
	}
	w.stream.Send(m)

	delete(w.executing, t)
	w.results[t.Key] = true
	for name, amount := range held {
		w.free[name] += amount
	}
	w.startTasks()
}
