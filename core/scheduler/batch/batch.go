package batch

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// batch is the state of one batch.
type batch struct {
	record.Batch
	items       *ItemList
	environment []byte
	job         string // in which environment was recorded; see jobOf
	prefix      string

	// These follow from the spec; see setSpec.
	jobScript  string // see Summary.JobScript
	hasOwnJobs bool
	hasFiles   bool // a stream goes to a file

	// These follow from the batch's events.
	events       int
	tasks        []task         // by index minus 1, as far as tasks have had an attempt
	earlier      map[int][]task // the attempts before the latest that may have output, by index
	workers      names[location]
	causes       names[cause]
	done, failed int     // without the dropped tasks, like cancelledCount
	killed       int     // see status.Batch.KilledLeftovers
	seconds      float64 // total duration of the tasks that are done
	failedBefore int     // failed tasks that do not count toward MaxFailures
	outputEnd    int64
	cancelled    string // why the pending tasks are cancelled; empty if they are not
	round        int    // number of times that it was resumed after a cancellation
	warning      string // see Summary.Warning
	changed      time.Time

	cancelledTasks spanSet // cancelled one by one, or dropped; only the pending ones count
	cancelledCount int
	dropped        spanSet // see Missing
	droppedCount   int

	interruptions map[int]record.BatchInterruptions // of pending tasks, by index

	awaits, awaitedBy []*batch // only batches that have not succeeded are awaited
	settled           bool     // see status.Batch.Settled

	storing map[int64]bool // offsets of the successful attempts whose output is not on disk yet

	jobs        []*job // that have active attempts, oldest first
	latestJob   string // ID of the latest array, or of the only task's job
	appendsLogs bool   // the latest job has --open-mode=append
	jobProblem  JobProblem

	active     map[int]attempt // by index
	stopping   int             // active attempts that were told to stop
	requeued   bool            // an attempt has ended without a result since tasks were last added
	next       int             // no task before this index needs to start, except those in retryQueue
	retryQueue []int
	delayed    map[int]time.Time // when the retries that are not in retryQueue yet are due, by index
	backlog    int               // as last reported to the scheduler
	unsynced   int               // requests that are not on disk yet
	recovered  bool              // workers may be running tasks for an earlier scheduler
	held       bool              // it starts no tasks until a request names it; see Machine.HoldEarlierJobs
	isFeeding  bool
	isWaiting  bool // counted in Machine.waiting
}

// attempt is a try of a task that is queued, running or stopping. A task has at most one, which
// lasts until its outcome or its [state.BatchEnd].
type attempt struct {
	serial   int  // part of its key
	number   int  // see wire.BatchItem.Attempt
	stopping bool // the batch has cancelled it
	reported bool // the outcome of its interrupted run is recorded
	outdated bool // its outcome does not count

	job *job       // nil if it is for a worker
	run *JobReport // what Slurm has said last, if the job was running then
}

// The states of a task, as stored in record.BatchAttempt.
const (
	pending = iota // queued, running or cancelled
	done
	failed
)

// task is the outcome of a task's latest attempt. There may be millions, so it has no pointers.
type task struct {
	start         float64
	offset, spill int64
	seconds       float32
	attempts      uint32 // that are over
	started       uint32 // number of the latest attempt that was seen running
	worker, cause uint32
	peakKiB       uint32
	failures      uint16
	state         uint8
}

type location struct {
	worker, host, job string
	logs              [2]string // of an attempt that was a Slurm job
}

type cause struct {
	exitCode                int16
	status, detail, warning string
}

// maxCauses is the number of distinct failure messages per batch. Later ones are found only
// in the tasks' output.
const maxCauses = 10_000

// names numbers the distinct values that tasks refer to. The zero value has the number 0.
type names[T comparable] struct {
	values  []T
	numbers map[T]uint32
}

func (n *names[T]) add(v T) uint32 {
	var zero T
	number, known := n.numbers[v]
	if known || v == zero {
		return number
	}

	if n.numbers == nil {
		n.numbers = map[T]uint32{}
	}

	n.values = append(n.values, v)
	n.numbers[v] = uint32(len(n.values))
	return uint32(len(n.values))
}

func (n *names[T]) get(number uint32) (v T) {
	if number > 0 {
		v = n.values[number-1]
	}
	return v
}

func (b *batch) task(index int) task {
	if index > len(b.tasks) {
		return task{}
	}
	return b.tasks[index-1]
}

// size returns the number of tasks that count.
func (b *batch) size() int { return b.items.Count - b.droppedCount }

// unfinished returns the number of tasks that are queued or running.
func (b *batch) unfinished() int {
	if b.cancelled != "" {
		return 0
	}
	return b.size() - b.done - b.failed - b.cancelledCount
}

// unstarted returns the number of unfinished tasks that are ready for an attempt.
func (b *batch) unstarted() int {
	if len(b.awaits) > 0 {
		return 0
	}

	n := b.unfinished() - len(b.active) - len(b.delayed)
	if b.stopping == 0 || b.unfinished() == 0 {
		return max(n, 0)
	}

	for index := range b.active {
		if !b.isUnfinished(index) {
			n++
		}
	}
	return n
}

func (b *batch) succeeded() bool {
	return b.done == b.size() && len(b.awaits) == 0 && len(b.storing) == 0
}

// serial returns the serial number of the task's current or next attempt.
func (b *batch) serial(index int) int { return b.round + int(b.task(index).attempts) }

// taskAt returns a task for modification, or nil if the batch has no such index.
func (b *batch) taskAt(index int) *task {
	if index < 1 || index > b.items.Count {
		return nil
	}
	if missing := index - len(b.tasks); missing > 0 {
		b.tasks = append(b.tasks, make([]task, missing)...)
	}
	return &b.tasks[index-1]
}

func (b *batch) setAttempt(a *record.BatchAttempt) {
	t := b.taskAt(a.Index)
	if t == nil {
		return
	}

	c := cause{exitCode: a.ExitCode, status: a.Status, detail: a.Detail, warning: a.Warning}
	if _, known := b.causes.numbers[c]; !known && len(b.causes.values) >= maxCauses {
		c.detail = ""
		c.warning, _, _ = strings.Cut(c.warning, ":")
	}

	if t.attempts > 0 && a.Attempts > t.attempts && b.mayHaveOutput(*t) {
		if b.earlier == nil {
			b.earlier = map[int][]task{}
		}
		b.earlier[a.Index] = append(b.earlier[a.Index], *t)
	}

	b.count(a.Index, -1)
	*t = task{
		start:    a.Start,
		seconds:  a.Seconds,
		offset:   a.Offset,
		spill:    a.Spill,
		attempts: a.Attempts,
		started:  t.started,
		worker:   b.workers.add(location{worker: a.Worker, host: a.Host, job: a.Job, logs: [2]string{a.Stdout, a.Stderr}}),
		peakKiB:  uint32(min(max(a.PeakMemory>>10, 0), math.MaxUint32)),
		cause:    b.causes.add(c),
		failures: a.Failures,
		state:    a.State,
	}

	b.count(a.Index, 1)

	delete(b.delayed, a.Index)
	delete(b.interruptions, a.Index)
	if a.State == pending && !a.Interruptions.IsZero() {
		if b.interruptions == nil {
			b.interruptions = map[int]record.BatchInterruptions{}
		}
		b.interruptions[a.Index] = a.Interruptions
	}

	b.warning = cmp.Or(a.Warning, b.warning)
	b.outputEnd = max(b.outputEnd, a.Offset+int64(a.Length))
}

// count adds a task to the counts for its state, or takes it out if sign is -1.
func (b *batch) count(index, sign int) {
	if b.dropped.contains(index) {
		return
	}

	t := b.task(index)
	if t.state != pending && strings.Contains(b.causes.get(t.cause).warning, wire.KilledLeftovers) {
		b.killed += sign
	}

	switch {
	case t.state == done:
		b.done += sign
		b.seconds += float64(sign) * float64(t.seconds)
	case t.state == failed:
		b.failed += sign
	case b.cancelledTasks.contains(index):
		b.cancelledCount += sign
	}
}

// recount computes the counts after a change to many tasks.
func (b *batch) recount() {
	b.done = 0
	b.failed = 0
	b.killed = 0
	b.seconds = 0
	b.droppedCount = CountTasks(b.dropped)

	// The tasks beyond b.tasks are all pending.
	b.cancelledCount = b.cancelledTasks.countAfter(len(b.tasks)) - b.dropped.countAfter(len(b.tasks))
	for index := 1; index <= len(b.tasks); index++ {
		b.count(index, 1)
	}
}

func (b *batch) resume(r *record.BatchResume) {
	if b.cancelled != "" { // the cancelled attempts may still be running under their keys
		b.cancelled = ""
		b.round++
	}

	b.dropped = r.Dropped
	for i := range b.tasks {
		if t := &b.tasks[i]; r.Failed && t.state != done && !b.dropped.contains(i+1) {
			t.state = pending
			t.failures = 0
		}
	}

	if r.Options.Memory != b.Options.Memory || r.Options.TimeLimit != b.Options.TimeLimit {
		b.interruptions = nil
	}

	b.cancelledTasks = newSpanSet(r.Except, r.Dropped)
	b.recount()

	b.Options = r.Options
	b.failedBefore = b.failed
	b.next = 1
	b.retryQueue = nil
	b.delayed = nil
}

// singleTaskClient is the client of all batches with one task, so that they run in order and cost no
// more than the tasks of one batch.
const singleTaskClient = "batches"

func (b *batch) isSingle() bool { return b.items.Count == 1 || b.WasSingle }

// client returns the ID under which the scheduler knows the batch as a program.
func (b *batch) client() string {
	if b.isSingle() {
		return singleTaskClient
	}
	return "batch-" + strconv.FormatInt(b.Number, 10)
}

// reference returns the argument that refers to the batch in commands.
func (b *batch) reference() string { return cmp.Or(b.Name, strconv.FormatInt(b.Number, 10)) }

// prefixOf returns the task prefix of a batch. Durations are estimated by prefix, so a batch
// has its own unless it has only one task.
func prefixOf(d *record.Batch, tasks int) string {
	name := []rune(cmp.Or(d.Name, d.Label, "batch"))
	name = name[:min(len(name), 40)]

	for i, r := range name {
		if !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '.' {
			name[i] = '_' // a dash would end the prefix
		}
	}

	if !unicode.IsLetter(name[0]) {
		name = slices.Concat([]rune("batch_"), name)
	}

	if tasks == 1 || d.WasSingle {
		return string(name)
	}
	return string(name) + "#" + strconv.FormatInt(d.Number, 10)
}

// key returns the key of an attempt, such as "scans#3-17", "scans#3-17.1" or "sort-#4-1".
func (b *batch) key(index, serial int) wire.Key {
	k := b.prefix
	if b.isSingle() {
		k += "-#" + strconv.FormatInt(b.Number, 10)
	}

	k += "-" + strconv.Itoa(index)
	if serial > 0 {
		k += "." + strconv.Itoa(serial)
	}
	return wire.StrKey(k)
}

// parseKey is the inverse of key. It returns a nil batch for other keys.
func (m *Machine) parseKey(k wire.Key) (b *batch, index, serial int) {
	text := wire.Opaque{Raw: []byte(k)}.Text()
	number, rest, _ := strings.Cut(text[strings.LastIndexByte(text, '#')+1:], "-")
	indexText, serialText, _ := strings.Cut(rest, ".")

	// Parse errors are caught below, where the key is rebuilt and compared.
	n, _ := strconv.ParseInt(number, 10, 64)
	index, _ = strconv.Atoi(indexText)
	serial, _ = strconv.Atoi(serialText)

	b = m.batches[n]
	if b == nil || index < 1 || index > b.items.Count || b.key(index, serial) != k {
		return nil, 0, 0
	}
	return b, index, serial
}
