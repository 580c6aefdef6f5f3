package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// killTimeout is how long a real nanny gives its worker to stop.
const killTimeout = 5 * time.Second

// A nanny imitates the part of package plugins/nanny that a restart uses. It does not restart a worker that dies.
type nanny struct {
	world   *world
	process *process // on its worker's host
	address string
	name    string // of each of its workers
	threads int

	mu      sync.Mutex    // guards started
	started chan struct{} // closed once the latest restart has ended; nil before the first
}

// startNanny starts a nanny on a host. It serves until its process is killed.
func (w *world) startNanny(host, name string, threads int) *nanny {
	n := &nanny{world: w, process: w.network.newProcess("nanny of "+name, host), name: name, threads: threads}
	n.address = "tcp://" + host + ":8000"

	server := &wire.Server{Logger: w.logger(n.process), Handle: n.handle}
	go server.Serve(context.Background(), must(n.process.transports().Listen(context.Background(), n.address)))
	return n
}

// stop does nothing if n is nil.
func (n *nanny) stop() {
	if n != nil {
		n.process.kill()
	}
}

func (n *nanny) handle(c *wire.Conn, in wire.Incoming) (closeConn bool) {
	response := wire.AnswerOperation(in.Msgs[0], func(op string, _ wire.Opaque) (any, error) {
		switch op {
		case "kill":
			return nil, n.restartWorker()
		case "instantiate":
			n.awaitWorker()
			return "running", nil
		}
		return nil, fmt.Errorf("the simulated nanny has no operation %q", op)
	})
	return !in.Reply || c.SendValue(response) != nil
}

// restartWorker returns once the worker has stopped, and starts the next in the background.
func (n *nanny) restartWorker() error {
	w := n.world
	old := n.takeWorker()
	if old == nil {
		return errors.New("another fault has taken the worker")
	}

	started := make(chan struct{})
	n.mu.Lock()
	n.started = started
	n.mu.Unlock()

	ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
	defer cancel()
	_ = old.Stop(ctx, "scheduler-restart") // it is killed regardless
	old.process.kill()

	w.pending.Go(func() {
		defer close(started)
		n.startWorker()
	})
	return nil
}

// startWorker retries, since the name is taken until the scheduler has noticed that the old worker is gone.
func (n *nanny) startWorker() {
	w := n.world

	var err error
	for delay := time.Second; delay < patience; delay *= 2 {
		id := w.newID()
		p := w.network.newProcess(fmt.Sprint("worker", id), n.process.host)
		err = w.launchWorker(p, 9000+id, n.name, n.threads, n)
		if err == nil {
			return
		}
		sleep(delay)
	}

	w.fail(guaranteeCompletion, "", "%s cannot start again: %v", n.name, err)
	n.stop()
}

// takeWorker keeps other faults from removing the nanny's worker. It returns nil if one already has.
func (n *nanny) takeWorker() *runningWorker {
	w := n.world
	w.mu.Lock()
	defer w.mu.Unlock()

	i := slices.IndexFunc(w.workers, func(r *runningWorker) bool { return r.nanny == n })
	if i < 0 {
		return nil
	}
	taken := w.workers[i]
	w.workers = slices.Delete(w.workers, i, i+1)
	return taken
}

func (n *nanny) awaitWorker() {
	n.mu.Lock()
	started := n.started
	n.mu.Unlock()

	if started != nil {
		<-started
	}
}
