package programs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/program/environment"
	"github.com/gdask/gdask/sdk/status"
)

// Cluster is the interface from Programs to the rest of the scheduler.
type Cluster interface {
	// BroadcastToClients sends m to all clients that support it and returns their IDs.
	BroadcastToClients(ctx context.Context, m *delivery.Wanted) ([]string, error)

	// WorkerPlatforms returns the platforms, such as "linux/amd64", of the connected
	// workers whose own executable is not this program. It also returns the total number
	// of connected workers.
	WorkerPlatforms(ctx context.Context, program string) (platforms []string, connected int, err error)

	// UsePlatforms restricts a program's tasks to workers on the given platforms. It
	// reports whether any such worker is running; if none is, it has no effect.
	UsePlatforms(ctx context.Context, program string, platforms []string) (possible bool, err error)

	// CheckWorkerRoom returns an error if workers that take environments are connected, and each
	// reports that it has no room for the layers.
	CheckWorkerRoom(ctx context.Context, layers []environment.Layer) error

	// RecordEvent adds an event to the cluster's history without blocking.
	RecordEvent(e status.Event)

	// Record adds a record to the journal without blocking.
	Record(r record.Record)

	// Address returns the scheduler's address.
	Address() string
}

// Programs holds a scheduler's programs. It is safe for concurrent use.
type Programs struct {
	options options.Programs
	cluster Cluster
	log     hclog.Logger
	pieces  pieceCache
	trees   trees
	saved   savedExecutables
	changed wait.Notifier // signaled when waiting workers should check again

	mu      sync.Mutex // guards the fields below and all entries
	entries map[string]*entry
	uploads map[string]*upload  // keyed by executable ID
	plugins map[string]Reader   // worker plugins that jobs were told to run, by executable ID
	held    map[string]*os.File // files of environments that must not be evicted, by ID
}

// entry is a program that has been accepted, or requested by a worker.
type entry struct {
	id            string
	executables   []delivery.Executable // set once accepted
	since         time.Time             // time of acceptance; zero if not accepted
	clients       []string              // clients that offered it, most recent last
	workers       []string              // workers that received it, most recent last
	waiting       map[string]int        // number of waiting workers by platform
	clientRequest *clientRequest        // pending request to clients, if any
	requestedAt   time.Time             // when the latest request was first sent
	failure       error                 // error from the last attempt to get an executable
	failedAt      time.Time
	needed        bool // as of the last sweep

	// The executables of a Python environment are its manifest and then its layers.
	environment bool
	base        bool // the cluster's workers start with it
	offeredAt   time.Time
	codeKey     string // for delivery.Info; set by each offer, and not journaled
}

// IsAccepted reports whether an earlier offer of a program or environment has been accepted.
func (p *Programs) IsAccepted(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	e := p.entries[id]
	return e != nil && !e.since.IsZero()
}

// maxUsers is the number of clients and workers remembered per program.
const maxUsers = 1000

// remember moves or appends name to the end of a bounded list.
func remember(names []string, name string) []string {
	names = slices.DeleteFunc(names, func(n string) bool { return n == name })
	if len(names) == maxUsers {
		names = slices.Delete(names, 0, 1)
	}
	return append(names, name)
}

const (
	// findTimeout is how long a worker waits before it is told to retry.
	findTimeout = 20 * time.Second

	// maxExecutables is the maximum number of executables per program.
	maxExecutables = 100

	// maxPrograms is the maximum number of programs remembered.
	maxPrograms = 1000
)

// New returns an empty Programs.
func New(o options.Programs, cluster Cluster, log hclog.Logger) *Programs {
	return &Programs{
		options: o,
		cluster: cluster,
		log:     log,
		entries: make(map[string]*entry),
		uploads: make(map[string]*upload),
		plugins: make(map[string]Reader),
		held:    make(map[string]*os.File),
		saved:   savedExecutables{lock: make(chan struct{}, 1), failed: map[string]bool{}},
	}
}

func (p *Programs) openStore() (*program.Store, error) {
	s, err := program.OpenStore(p.options.Store)
	if err != nil {
		return nil, fmt.Errorf("failed to open the scheduler's program store: %w", err)
	}
	return s, nil
}

// Find returns a program's executable for a worker, once the scheduler has it. A missing
// program is requested from the clients.
func (p *Programs) Find(ctx context.Context, m *delivery.Find) (*delivery.FindReply, error) {
	if !program.ValidID(m.Program) {
		return nil, fmt.Errorf("invalid program ID %q", m.Program)
	}

	store, err := p.openStore()
	if err != nil {
		return nil, err
	}

	if m.Environment {
		return p.findEnvironment(ctx, m)
	}

	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()

	start := time.Now()
	platform := m.OS + "/" + m.Arch
	p.wait(m.Program, platform, 1)
	defer p.wait(m.Program, platform, -1)

	for {
		changed := p.changed.Next()
		executable, err := p.accepted(m, start)
		mismatch, isMismatch := errors.AsType[*PlatformError](err)
		if isMismatch && p.wasRequested(m.Program, start) {
			return p.findForOtherPlatform(ctx, m, mismatch)
		}
		if err != nil && !isMismatch { // on a mismatch, a client may have more executables by now
			return nil, err
		}

		if err := p.restore(ctx, store, executable); err != nil {
			p.log.Warn("cannot restore a program from the state directory", "program", executable.Name, "error", err)
		}
		if executable.ID != "" && store.Has(executable.ID) {
			p.delivered(m)
			return &delivery.FindReply{Executable: executable}, nil
		}

		if err := p.requestFromClients(ctx, m.Program, executable.ID); err != nil && ctx.Err() == nil {
			if isMismatch {
				return p.findForOtherPlatform(ctx, m, mismatch)
			}
			return nil, err
		}

		timer := time.NewTimer(resendInterval)
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()

		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return &delivery.FindReply{Pending: true}, nil
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// findForOtherPlatform builds the reply for a worker whose platform the program was not built
// for. It returns an error unless another worker can run the program.
func (p *Programs) findForOtherPlatform(ctx context.Context, m *delivery.Find, mismatch *PlatformError) (*delivery.FindReply, error) {
	platforms := make([]string, len(mismatch.Program))
	for i, x := range mismatch.Program {
		platforms[i] = x.OS + "/" + x.Arch
	}

	possible, err := p.cluster.UsePlatforms(ctx, m.Program, platforms)
	if err != nil || !possible {
		return nil, errors.Join(mismatch, err)
	}
	return &delivery.FindReply{Elsewhere: true}, nil
}

// wait adjusts the number of workers on a platform that are waiting for a program.
func (p *Programs) wait(id, platform string, delta int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	e := p.entries[id]
	if e == nil {
		if delta < 0 {
			return // already removed
		}
		e = &entry{id: id, waiting: map[string]int{}}
		p.entries[id] = e
	}

	e.waiting[platform] += delta
	if e.waiting[platform] <= 0 {
		delete(e.waiting, platform)
	}

	if len(e.waiting) == 0 && e.since.IsZero() {
		delete(p.entries, id)
	}
}

// accepted returns the executable for a worker if the program has been accepted. It also
// returns any failure that occurred since start.
func (p *Programs) accepted(m *delivery.Find, start time.Time) (x delivery.Executable, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	e := p.entries[m.Program]
	if e == nil || e.since.IsZero() {
		return x, nil
	}
	if e.failure != nil && !e.failedAt.Before(start) {
		return x, e.failure
	}

	x, ok := choose(e.executables, m.OS+"/"+m.Arch)
	if !ok {
		return x, &PlatformError{Worker: m.Worker, Platform: m.OS + "/" + m.Arch, Program: e.executables}
	}
	return x, nil
}

// choose returns the executable for a platform.
func choose(xs []delivery.Executable, platform string) (delivery.Executable, bool) {
	i := slices.IndexFunc(xs, func(x delivery.Executable) bool { return x.OS == "" || x.OS+"/"+x.Arch == platform })
	if i < 0 {
		return delivery.Executable{}, false
	}
	return xs[i], true
}

// PlatformError reports that a program was not built for a worker's platform.
type PlatformError struct {
	Worker, Platform string
	Program          []delivery.Executable
}

// Error implements error.
func (e *PlatformError) Error() string {
	var have []string
	for _, x := range e.Program {
		have = append(have, x.OS+"/"+x.Arch)
	}
	return fmt.Sprintf("worker %s runs on %s, but program %s was built for %s; also build it for %[2]s and add the file to "+
		"the client's ClientOptions.Executables",
		e.Worker, e.Platform, e.Program[0].Name, strings.Join(have, ", "))
}

// delivered records that a worker has received a program.
func (p *Programs) delivered(m *delivery.Find) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.entries[m.Program]; e != nil {
		e.workers = remember(e.workers, m.Worker)
	}
}
