//go:build linux

package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gdask/gdask/cmd/gdask/childprocess"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// faultInjector injects a sequence of random faults.
type faultInjector struct {
	options     *Options
	faults      []fault // enabled faults
	random      *rand.Rand
	scheduler   *childprocess.Process
	lastRestart time.Time   // the scheduler is not restarted after this time
	fail        func(error) // aborts the run
	workers     *workerCommands
	proxy       *proxy // in front of the scheduler
	client      *gdask.Client
	dir         string // holds the marker files of exhaustMemory
	memoryLimit int64  // per worker, in bytes
	wg          sync.WaitGroup
	serial      int

	mu         sync.Mutex     // guards the fields below
	count      map[string]int // faults by name
	violations []error        // errors that no fault can explain
}

// fault is a type of fault.
type fault struct {
	name   string
	weight int // relative frequency
	inject injectFunc
}

// injectFunc injects a fault and reports whether it succeeded.
type injectFunc func(*faultInjector, context.Context) bool

var faults = []fault{
	{killScheduler, 3, restartScheduler(syscall.SIGKILL)},
	{stopScheduler, 2, restartScheduler(syscall.SIGTERM)},
	{"kill worker", 4, kill(workerProcess)},
	{"kill nanny", 2, kill(nanny)},
	{"kill program host", 4, kill(programHost)},
	{"freeze worker", 3, freeze(workerProcess)},
	{"freeze program host", 3, freeze(programHost)},
	{"freeze nanny", 1, freeze(nanny)},
	{"cut connections", 4, cut(0.1)},
	{"cut all connections", 1, cut(1)},
	{"stall connections", 2, (*faultInjector).stall},
	{"exhaust memory", 2, (*faultInjector).exhaustMemory},
	{"retire worker", 1, (*faultInjector).retire},
	{"restart worker", 1, (*faultInjector).restart},
}

// The faults that must not lose any data.
const (
	killScheduler = "kill scheduler"
	stopScheduler = "stop scheduler"
)

// chooseFaults returns the named faults, or all faults if names is empty.
func chooseFaults(names []string) (chosen []fault, err error) {
	if len(names) == 0 {
		return faults, nil
	}

	var known []string
	for _, f := range faults {
		known = append(known, f.name)
	}

	for _, name := range names {
		n := slices.Index(known, name)
		if n < 0 {
			return nil, fmt.Errorf("unknown fault %q; available faults: %s", name, strings.Join(known, ", "))
		}
		chosen = append(chosen, faults[n])
	}
	return chosen, nil
}

// run injects faults until ctx is done, then waits for those in progress.
func (i *faultInjector) run(ctx context.Context) {
	defer i.wg.Wait()

	total := 0
	for _, f := range i.faults {
		total += f.weight
	}

	for {
		delay := i.options.FaultInterval/2 + time.Duration(i.random.Int64N(int64(i.options.FaultInterval)))
		if wait.Sleep(ctx, delay) != nil {
			return
		}

		n := i.random.IntN(total)
		for _, f := range i.faults {
			n -= f.weight
			if n < 0 {
				if f.inject(i, ctx) {
					i.options.debugf("fault: %s", f.name)
					i.mu.Lock()
					i.count[f.name]++
					i.mu.Unlock()
				}
				break
			}
		}
	}
}

// summary returns the number of faults injected so far, by type.
func (i *faultInjector) summary() string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return formatCounts(i.count)
}

// signal sends s to a process and reports whether it was delivered.
func signal(pid int, s syscall.Signal) bool {
	return pid > 0 && syscall.Kill(pid, s) == nil
}

func kill(l level) injectFunc {
	return func(i *faultInjector, _ context.Context) bool {
		return signal(i.workers.randomPid(i.random, l), syscall.SIGKILL)
	}
}

// restartScheduler sends s to the scheduler and starts the next one, immediately or after
// up to a second. Recovery waits for frozen workers, so restarts end with the run's
// duration; otherwise they could keep the last graph from finishing.
func restartScheduler(s syscall.Signal) injectFunc {
	return func(i *faultInjector, ctx context.Context) bool {
		delay := time.Duration(i.random.IntN(2)*i.random.IntN(1000)) * time.Millisecond
		if time.Now().After(i.lastRestart) {
			return false
		}

		err := i.scheduler.Restart(context.WithoutCancel(ctx), s, delay) // the final checks need a scheduler
		if err != nil {
			i.mu.Lock()
			defer i.mu.Unlock()
			i.violations = append(i.violations, err)
			i.fail(errors.New("the scheduler failed"))
		}
		return err == nil
	}
}

// freeze suspends a process for up to 2s, or for 15s, which exceeds its peers' timeouts.
func freeze(l level) injectFunc {
	return func(i *faultInjector, ctx context.Context) bool {
		pid := i.workers.randomPid(i.random, l)
		if !signal(pid, syscall.SIGSTOP) {
			return false
		}

		d := time.Duration(100+i.random.IntN(2000)) * time.Millisecond
		if i.random.IntN(4) == 0 {
			d = 15 * time.Second
		}

		i.wg.Go(func() {
			_ = wait.Sleep(ctx, d)
			signal(pid, syscall.SIGCONT)
		})
		return true
	}
}

// connections samples roughly the given fraction of the connections of the scheduler and
// of one random worker.
func (i *faultInjector) connections(fraction float64) []*connection {
	sample := i.proxy.sample(i.random, fraction)
	if ps := i.workers.proxies(); len(ps) > 0 {
		sample = append(sample, ps[i.random.IntN(len(ps))].sample(i.random, fraction)...)
	}
	return sample
}

func cut(fraction float64) injectFunc {
	return func(i *faultInjector, _ context.Context) bool {
		connections := i.connections(fraction)
		for _, c := range connections {
			c.cut()
		}
		return len(connections) > 0
	}
}

func (i *faultInjector) stall(ctx context.Context) bool {
	connections := i.connections(0.2)
	d := time.Duration(i.random.IntN(3000)) * time.Millisecond
	i.wg.Go(func() { stall(ctx, connections, d) })
	return len(connections) > 0
}

// exhaustMemory submits a task that allocates twice the memory limit, which gets its
// worker killed.
func (i *faultInjector) exhaustMemory(ctx context.Context) bool {
	i.serial++
	file := filepath.Join(i.dir, fmt.Sprintf("allocate-%d", i.serial))
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		return false
	}

	f := exhaustMemory.With(gdask.Options{Impure: true}).Submit(i.client, file, int(2*i.memoryLimit))
	i.wg.Go(func() {
		defer f.Release()

		killed, err := f.Result(ctx)
		switch {
		case ctx.Err() != nil:
		case err != nil && !errors.As(err, new(*gdask.KilledWorkerError)):
			i.mu.Lock()
			i.violations = append(i.violations,
				fmt.Errorf("memory exhaustion task failed for an unexpected reason: %w", err))
			i.mu.Unlock()
		case err == nil && !killed: // the nanny may be frozen
			i.options.logf("a worker used twice its memory limit and was not killed")
		}
	})

	return true
}

const (
	requestTimeout = 20 * time.Second // the scheduler's timeout to retire or restart a worker
	requestSlack   = time.Minute      // extra time before the request is considered hung
)

// request sends a request to the scheduler while faults continue. The request may fail
// but must finish in time.
func (i *faultInjector) request(ctx context.Context, what string, send func(context.Context) error) {
	i.wg.Go(func() {
		timeoutErr := fmt.Errorf("%s did not finish within %v", what, requestTimeout+requestSlack)
		requestCtx, cancel := context.WithTimeoutCause(ctx, requestTimeout+requestSlack, timeoutErr)
		defer cancel()

		if err := send(requestCtx); err != nil && ctx.Err() == nil && requestCtx.Err() != nil {
			i.mu.Lock()
			defer i.mu.Unlock()
			i.violations = append(i.violations, errors.Join(timeoutErr, err))
		}
	})
}

// retire retires a worker chosen by the scheduler. Its command is then restarted.
func (i *faultInjector) retire(ctx context.Context) bool {
	i.request(ctx, "retirement", func(ctx context.Context) error {
		_, err := i.client.Admin().RetireWorkers(ctx, gdask.RetireOptions{N: 1, Close: true, Timeout: requestTimeout})
		return err
	})
	return true
}

// restart restarts a random worker through its nanny.
func (i *faultInjector) restart(ctx context.Context) bool {
	n := i.random.Int()
	i.request(ctx, "restart", func(ctx context.Context) error {
		all, err := i.client.Admin().NThreads(ctx)
		workers := slices.Sorted(maps.Keys(all))
		if err != nil || len(workers) == 0 {
			return err
		}
		_, err = i.client.Admin().RestartWorkers(ctx, []string{workers[n%len(workers)]}, requestTimeout)
		return err
	})
	return true
}
