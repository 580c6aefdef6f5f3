// Package journal stores the scheduler's records in a directory, so that the next
// scheduler can continue after a crash or a planned restart. The format is described in
// core/scheduler/journal/FORMAT.md.
//
// Callers only touch a queue in memory. One goroutine, the [writer], takes records from it
// and supervises the I/O, which runs on other goroutines because it may hang.
package journal

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// syncDelay is how long records are collected if nobody is waiting for them urgently.
const syncDelay = 20 * time.Millisecond

// Options configures a journal.
type Options struct {
	Directory string // created if necessary; belongs to this journal alone
	Log       hclog.Logger
	Batches   bool // the journal holds batches, which have their own format version
}

// Journal appends records to files. It is safe for concurrent use.
type Journal struct {
	writer writer
	due    *time.Timer   // fires when the queue has waited for syncDelay
	urgent chan struct{} // the queue should be taken now
	done   chan struct{} // closed when the writer has exited
	lost   chan struct{} // see Replaced
	err    error         // the result of Close or Remove, once done
	tasks  atomic.Int64  // see SetTasks

	// compactNow asks the writer for a compaction. The reply is nil if none was started.
	compactNow chan chan *compaction

	mu        sync.Mutex
	queue     writeGroup
	writing   bool // the writer has taken a batch and not yet called its waiters
	started   bool
	closeMode closeMode
	stopped   bool
	status    Status
}

// writeGroup is what the writer takes from the queue. It is written as one group.
type writeGroup struct {
	records []record.Record
	waiters []func()
}

type closeMode int

const (
	running closeMode = iota
	closing
	removing
)

// Recovered is what the previous schedulers left.
type Recovered struct {
	State *record.State // never nil
	Found bool          // there was a journal
	Last  time.Time     // when it was last written
	Clean bool          // the previous scheduler closed it, so it did not crash

	// Incomplete explains why changes that were acknowledged may be missing. It is empty
	// if the journal holds them all.
	Incomplete string
}

// SimulatedDirectory returns the file system that Open uses instead of a directory. It is nil except
// in the simulation.
var SimulatedDirectory func(path string) FileSystem

// Open locks the directory and reads the journal in it, without changing the content of any
// file. While another process has the lock, Open waits until ctx is done. It fails if the
// journal is damaged, has a newer format, or could have been written by other users. A
// directory that is merely full or read-only is not an error; see Status.
func Open(ctx context.Context, o Options) (*Journal, Recovered, error) {
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}

	if SimulatedDirectory != nil {
		return OpenFS(context.WithoutCancel(ctx), SimulatedDirectory(o.Directory), o)
	}

	dir := &directory{path: filepath.Clean(o.Directory), log: o.Log}
	if err := dir.waitForLock(ctx); err != nil {
		return nil, Recovered{}, err
	}

	repair, err := dir.checkFiles()
	if err != nil {
		dir.Unlock()
		return nil, Recovered{}, err
	}

	j, r, err := OpenFS(context.WithoutCancel(ctx), dir, o)
	if err == nil {
		repair()
	}
	return j, r, err
}

// OpenFS reads a locked directory. ctx must outlive the journal, and o.Log must be set.
func OpenFS(ctx context.Context, fs FileSystem, o Options) (*Journal, Recovered, error) {
	d := newDisk(fs, o)
	r, err := d.load(ctx)
	if err != nil {
		d.release()
		return nil, Recovered{}, fmt.Errorf("cannot read the journal in %s: %w. Nothing was changed%s; "+
			"to start without the saved state, move the directory aside", o.Directory, err, SalvageAdvice(o.Directory, err))
	}

	j := &Journal{
		due:    time.NewTimer(syncDelay),
		urgent: make(chan struct{}, 1),
		done:   make(chan struct{}),
		lost:   make(chan struct{}),
		status: Status{Directory: o.Directory, Bytes: totalSize(d.files)},

		compactNow: make(chan chan *compaction),
	}
	j.due.Stop()
	j.writer = writer{ctx: ctx, journal: j, disk: d, log: o.Log, used: r.Found, suspect: r.Incomplete != ""}
	return j, r, nil
}

// Begin starts the next epoch. It must be called once, before Append.
func (j *Journal) Begin() wire.Epoch {
	j.mu.Lock()
	closed := j.closeMode != running
	j.started = true
	j.mu.Unlock()

	if closed {
		return wire.Epoch{}
	}

	epoch := &j.writer.disk.epoch
	epoch.Number++
	if epoch.Cluster == "" {
		epoch.Cluster = rand.Text()
	}

	j.writer.begin()
	go func() { j.exit(j.writer.run()) }()
	return *epoch
}

// Append adds records as one atomic group: a reader finds all of them or none. It takes
// ownership of the slice and never blocks. The records are synced within some milliseconds.
func (j *Journal) Append(records []record.Record) {
	j.mu.Lock()
	defer j.mu.Unlock()

	if j.stopped || len(records) == 0 {
		return
	}

	if len(j.queue.records) == 0 {
		j.due.Reset(syncDelay)
	}
	j.queue.records = append(j.queue.records, records...)
}

// Replaced returns a channel that is closed once another scheduler has taken over the directory. Nothing is
// saved or acknowledged after that, until Close, which leaves the files alone and returns an error.
func (j *Journal) Replaced() <-chan struct{} { return j.lost }

// SetTasks tells the journal how many tasks the scheduler has, so that it does not compact
// files that are mostly still needed.
func (j *Journal) SetTasks(n int) { j.tasks.Store(int64(n)) }

// AfterSync calls fn once all records appended so far are synced, or the journal has a
// problem and keeps them in memory only. Calls are made in order, possibly before
// AfterSync returns, and fn must not block. If urgent is set, the sync starts immediately.
func (j *Journal) AfterSync(urgent bool, fn func()) {
	j.mu.Lock()
	queued := len(j.queue.records) > 0
	if !queued && !j.writing && len(j.queue.waiters) == 0 {
		j.mu.Unlock()
		fn()
		return
	}

	j.queue.waiters = append(j.queue.waiters, fn)
	j.mu.Unlock()

	if urgent || !queued {
		j.wake()
	}
}

func (j *Journal) wake() {
	select {
	case j.urgent <- struct{}{}:
	default:
	}
}

// take empties the queue. The caller must pass the batch to acknowledge.
func (j *Journal) take() (writeGroup, closeMode) {
	j.mu.Lock()
	defer j.mu.Unlock()

	b := j.queue
	j.queue = writeGroup{}
	j.writing = true
	j.due.Stop()
	return b, j.closeMode
}

func (j *Journal) acknowledge(b writeGroup) {
	for _, fn := range b.waiters {
		fn()
	}

	j.mu.Lock()
	defer j.mu.Unlock()
	j.writing = false
}

// putBack returns waiters to the queue without calling them.
func (j *Journal) putBack(waiters []func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.queue.waiters = append(waiters, j.queue.waiters...)
}

func (j *Journal) isClosing() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.closeMode != running
}

// queued returns the records in the queue, and leaves them there.
func (j *Journal) queued() []record.Record {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.queue.records
}

// exit releases the callers that came after the last batch.
func (j *Journal) exit(err error) {
	j.mu.Lock()
	j.stopped = true
	j.err = err
	for len(j.queue.records)+len(j.queue.waiters) > 0 {
		j.mu.Unlock()
		b, _ := j.take()
		j.acknowledge(b)
		j.mu.Lock()
	}
	j.mu.Unlock()

	close(j.done)
}

// Status describes a journal.
type Status struct {
	Directory string
	Bytes     int64     // total size of its files
	Problem   string    // why records are not being saved, with the next step; empty if they are
	Since     time.Time // when the problem began
}

// Status returns the journal's status. It performs no I/O.
func (j *Journal) Status() Status {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.status
}

func (j *Journal) updateStatus(update func(*Status)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	update(&j.status)
}

// ErrNotSaved is wrapped by the error that Close returns if some records are not on disk.
var ErrNotSaved = errors.New("the scheduler's state was not saved")

// Close syncs the remaining records and unlocks the directory. It deletes a new journal
// that has no records. If the disk hangs, the lock is held until it responds.
func (j *Journal) Close(ctx context.Context) error {
	if !j.stop(ctx, closing) {
		return fmt.Errorf("%w in %s: %w", ErrNotSaved, j.Status().Directory, context.Cause(ctx))
	}
	return j.err
}

// Remove deletes the journal and unlocks the directory. It is called instead of Close.
func (j *Journal) Remove(ctx context.Context) error {
	if !j.stop(ctx, removing) {
		return fmt.Errorf("delete the journal in %s: %w", j.Status().Directory, context.Cause(ctx))
	}
	return j.err
}

// stop tells the writer to exit, and reports whether it did before ctx was done.
func (j *Journal) stop(ctx context.Context, mode closeMode) bool {
	j.mu.Lock()
	if j.closeMode == running {
		j.closeMode = mode
		if !j.started {
			go func() { j.exit(j.writer.shutdown(mode)) }()
		}
	}
	j.mu.Unlock()

	j.wake()
	select {
	case <-j.done:
		return true
	case <-ctx.Done():
		return false
	}
}
