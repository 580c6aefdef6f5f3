package state

import (
	"math"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/wire"
)

// placement finds a worker for each ready task, or a queue if all are busy. It knows which tasks a
// worker may run, how long they will take there, and so which workers have room for more.
type placement struct {
	*shared
	machine interface{ setState(t *task, s State) }

	restrictions     map[string]*restrictions // by id
	lastRestrictions *restrictions            // of the newest task; the next task usually has the same
	queues           []*restrictions          // restrictions that have queued tasks
	platforms        map[string][]string      // of programs that were not built for all workers

	unrunnable             taskQueue              // tasks that no running worker can run, as in Dask
	unrunnableRestrictions map[*restrictions]bool // the restrictions of the unrunnable tasks
	nextNoWorkerTimeout    time.Time              // when the first unrunnable task fails

	decisionID uint64    // number of the latest call of decideWorker
	holders    []*worker // those that hold inputs of the task which was placed last, each once
	lastRunID  int64     // number of the latest assignment
	lastStamp  uint32    // number of the latest entry in a queue
}

const (
	// fetchLatency is the time that fetching one dependency takes in addition to the
	// transfer, in seconds.
	fetchLatency = 1e-3
	// maxComparedWorkers is the number of available workers that are compared for one task.
	maxComparedWorkers = 20
	// maxComparedIdle is the same for workers with an idle thread. They differ little, and with thousands of workers each
	// comparison waits for main memory.
	maxComparedIdle = 4
	// minTransferSeconds is the transfer time of its inputs from which on a task may go to
	// a busy worker that holds them.
	minTransferSeconds = 10e-3
)

// cost is what it costs to run a task on a worker. Fields are compared from first to last.
type cost struct {
	waitsForResources            bool
	actors                       int
	startSeconds, tasksPerThread float64
	nbytes                       int64
}

func (a cost) less(b cost) bool {
	if a.waitsForResources != b.waitsForResources {
		return b.waitsForResources
	}
	if a.actors != b.actors {
		return a.actors < b.actors
	}
	if a.startSeconds != b.startSeconds {
		return a.startSeconds < b.startSeconds
	}
	if a.tasksPerThread != b.tasksPerThread {
		return a.tasksPerThread < b.tasksPerThread
	}
	return a.nbytes < b.nbytes
}

// workerChoice finds the best worker for one task.
type workerChoice struct {
	*placement
	task                 *task
	inputBytes           int64 // of all dependencies
	best                 *worker
	cost                 cost
	found                bool // an available worker that can run the task exists
	pipelined, namedOnly bool
}

// decideWorker returns the worker that can start the task first. That may be a busy one, if
// fetching the inputs from it takes longer than waiting. It returns nil if no worker is
// available.
func (p *placement) decideWorker(t *task) *worker {
	c := workerChoice{placement: p, task: t, pipelined: p.canPipeline(t), namedOnly: t.restrictions.loose}
	free := len(p.workers.available[withIdleThread]) + len(p.workers.available[withFreeSlot])
	if free == 0 && !(c.pipelined && len(p.workers.available[withPipelineRoom]) > 0) {
		return nil
	}
	p.decisionID++
	c.sumInputs()
	c.considerFree()
	if !c.found && c.pipelined {
		c.considerAll(p.workers.available[withPipelineRoom])
	}
	if !c.found && c.namedOnly {
		c.namedOnly = false // no named worker is available: any other will do
		c.considerFree()
	}
	if !c.found {
		return nil
	}
	for _, w := range p.holders { // not all of them were compared yet
		if w.availability.list >= 0 {
			c.consider(w)
		}
	}
	c.considerBusyHolders()
	return c.best
}

// considerFree compares the workers with free slots: those with an idle thread, or if there are none, the others.
func (c *workerChoice) considerFree() {
	for list := withIdleThread; list <= withFreeSlot && !c.found; list++ {
		c.considerAll(c.workers.available[list])
	}
}

// sumInputs adds up what each worker holds of the task's dependencies, and lists these workers. It lists only some of those that hold a
// dependency with many replicas.
func (c *workerChoice) sumInputs() {
	p := c.placement
	p.holders = p.holders[:0]
	for i := range c.task.dependencies {
		d := c.task.dependencies[i].task
		n := c.sizeOf(d)
		c.inputBytes += n
		for j := range d.whoHas.len() {
			w := d.whoHas.at(j)
			if w.inputs.decisionID != p.decisionID {
				w.inputs = heldInputs{decisionID: p.decisionID}
			}
			if j < maxComparedWorkers && !w.inputs.listed {
				w.inputs.listed = true
				p.holders = append(p.holders, w)
			}
			w.inputs.nbytes += n
			w.inputs.count++
		}
	}
}

// considerAll compares available workers, or some of them if there are many.
func (c *workerChoice) considerAll(ws []*worker) {
	if len(ws) <= maxComparedWorkers || c.task.is(flagActor) || !c.task.restrictions.isFree() {
		for _, w := range ws {
			c.consider(w)
		}
		return
	}
	n := maxComparedWorkers
	if ws[0].availability.list == withIdleThread {
		n = maxComparedIdle
	}
	c.workers.nextAvailable++
	for i := range n {
		c.consider(ws[(c.workers.nextAvailable*n+i)%len(ws)])
	}
	if !c.found { // for instance if few workers support the runtime
		for _, w := range ws {
			c.consider(w)
		}
	}
}

func (c *workerChoice) consider(w *worker) {
	if !c.task.restrictions.allows(w) || c.namedOnly && !c.task.restrictions.names(w) || !c.hasRoom(w, c.task, c.pipelined) {
		return
	}
	c.found = true
	c.compare(w)
}

func (c *workerChoice) compare(w *worker) {
	heldBytes, heldCount := int64(0), 0
	if w.inputs.decisionID == c.decisionID {
		heldBytes, heldCount = w.inputs.nbytes, w.inputs.count
	}
	n := float64(w.nthreads)
	x := cost{startSeconds: w.occupancy / n, tasksPerThread: float64(w.usedSlots()) / n, nbytes: w.nbytes}
	if c.task.is(flagActor) {
		x.actors = w.actors
	}
	if len(c.task.restrictions.resources) > 0 {
		x.waitsForResources = !c.task.restrictions.hasResourcesFree(w)
	}
	if missing := len(c.task.dependencies) - heldCount; missing > 0 {
		x.startSeconds += float64(c.inputBytes-heldBytes)/c.workers.bandwidth + fetchLatency*float64(min(missing, 10))
	}
	if c.best == nil || x.less(c.cost) {
		c.best, c.cost = w, x
	}
}

// considerBusyHolders also compares busy workers that hold much of the task's input.
func (c *workerChoice) considerBusyHolders() {
	if float64(c.inputBytes)/c.workers.bandwidth < minTransferSeconds || c.task.is(flagActor) {
		return
	}
	for _, w := range c.holders {
		if w.running() && w.usedSlots() >= w.slots && w.usedSlots() < 2*w.slots+2 && c.task.restrictions.allows(w) &&
			float64(w.inputs.nbytes)/c.workers.bandwidth >= minTransferSeconds {
			c.compare(w)
		}
	}
}

// hasRoom reports whether a worker can accept one more task.
func (p *placement) hasRoom(w *worker, t *task, pipelined bool) bool {
	if !t.restrictions.hasResourcesLeft(w) {
		return false
	}
	n := w.usedSlots()
	return n < w.slots || pipelined && p.fitsPipeline(w, t, n)
}

// estimateSeconds returns the expected duration of the task.
func (p *placement) estimateSeconds(t *task) float64 {
	if t.prefix.samples > 0 {
		return t.prefix.meanDuration
	}
	return t.prefix.guessDuration(p.config.UnknownTaskDuration)
}

// assign sends a task to a worker, or fails the task if its inputs exceed the worker's
// memory.
func (p *placement) assign(t *task, w *worker) {
	if t.state == Queued || t.state == NoWorker {
		p.removeFromQueue(t)
	}
	expected, inputBytes := p.estimateOn(t, w)
	if limit := w.registration.MemoryLimit; limit > 0 && inputBytes > limit && p.config.Terminate > 0 {
		t.setCause(failure.InputsTooLarge(t.key, inputBytes, w.address, limit, len(t.dependents) == 0))
		p.machine.setState(t, Released)
		p.transitions.recommend(t, Erred)
		return
	}
	p.machine.setState(t, Processing)
	p.assignTo(t, w, expected)
}

// expectedTime is how long a task is expected to take on a worker, in seconds. Its worker's occupancy is the sum of them, but
// see assumedDurations.
type expectedTime struct {
	compute  float32
	transfer float32 // of the dependencies that the worker does not have
}

func (e expectedTime) seconds() float64 { return float64(e.compute) + float64(e.transfer) }

// estimateOn returns how long a task takes on a worker, and the size of all its dependencies.
func (p *placement) estimateOn(t *task, w *worker) (expected expectedTime, inputBytes int64) {
	missingBytes := int64(0)
	for i := range t.dependencies {
		d := t.dependencies[i].task
		inputBytes += p.sizeOf(d)
		if d.whoHas.find(w) == nil {
			missingBytes += p.sizeOf(d)
		}
	}
	return expectedTime{float32(p.estimateSeconds(t)), float32(float64(missingBytes) / p.workers.bandwidth)}, inputBytes
}

// assignTo assigns a task to a worker and sends it there.
func (p *placement) assignTo(t *task, w *worker, expected expectedTime) {
	p.lastRunID++
	t.runID = p.lastRunID
	p.addProcessing(t, w, expected)
	p.output.sendToWorker(w, p.computeMessage(t, w))
}

// computeTaskWithPriority allocates a message and its priority together.
type computeTaskWithPriority struct {
	wire.ComputeTask
	priority [3]float64
}

func (p *placement) computeMessage(t *task, w *worker) *wire.ComputeTask {
	b := &computeTaskWithPriority{priority: t.priority}
	c := &b.ComputeTask
	c.Key, c.RunID, c.Priority, c.StimulusID = t.key, t.runID, b.priority[:], p.stimulusName()
	c.RunSpec, c.Actor = t.runSpec, t.is(flagActor)
	if t.restrictions.runtime != pythonRuntime {
		c.Runtime = t.restrictions.runtime
	}
	c.Program = t.restrictions.program
	c.ResourceRestrictions = t.restrictions.resources
	if x := t.rare; x != nil {
		c.Annotations, c.Timeout = x.annotations, x.timeout
	}
	if n := len(t.dependencies); n > 0 {
		c.WhoHas = make(wire.KeyAddresses, n)
		if w.isDasks() {
			p.listInputsForDask(t, c)
		} else {
			p.listInputsForGDask(t, w, c)
		}
	}
	return c
}

// listInputsForDask names the inputs of a task in the form that Dask's workers understand.
func (p *placement) listInputsForDask(t *task, c *wire.ComputeTask) {
	c.Nbytes = make(wire.KeySizes, len(c.WhoHas))
	for i := range t.dependencies {
		d := t.dependencies[i].task
		c.WhoHas[i] = wire.KeyAddress{Key: d.key, Addresses: d.addresses()}
		c.Nbytes[i] = wire.KeySize{Key: d.key, Nbytes: p.sizeOf(d)}
	}
}

// listInputsForGDask names the inputs of a task for a worker of gdask. Such workers know what they have themselves, and need not
// read each key twice.
func (p *placement) listInputsForGDask(t *task, w *worker, c *wire.ComputeTask) {
	c.InputSizes = make([]int64, len(c.WhoHas))
	for i := range t.dependencies {
		d := t.dependencies[i].task
		c.WhoHas[i].Key = d.key
		if d.whoHas.find(w) == nil {
			c.WhoHas[i].Addresses = d.addresses()
		}
		c.InputSizes[i] = p.sizeOf(d)
	}
}

// maxPipelinedSeconds is the longest mean duration of tasks that are sent in advance.
func (p *placement) maxPipelinedSeconds() float64 { return p.config.PipelineDuration.Seconds() / 2 }

// transfersInAdvance is how many times as long the transfers for the tasks that a worker gets in advance may take as the tasks
// themselves. A thread does not wait for a transfer while it has other tasks, and the more inputs the worker knows of, the more
// of them it fetches with one request.
const transfersInAdvance = 32

// pipelineCost is what a task counts towards the work that a worker has in advance, in seconds. One task counts at most as
// much as a worker may have.
func (p *placement) pipelineCost(e expectedTime) float64 {
	return math.Min(float64(e.compute)+float64(e.transfer)/transfersInAdvance, p.config.PipelineDuration.Seconds())
}

// canPipeline reports whether a task may be sent in advance, since those with its name are known to be short.
func (p *placement) canPipeline(t *task) bool {
	stats := t.prefix
	return p.config.PipelineDuration > 0 && stats.samples > 0 && stats.meanDuration <= p.maxPipelinedSeconds()
}

// hasPipelineRoom reports whether a worker without a free slot may get short tasks in
// advance.
func (p *placement) hasPipelineRoom(w *worker) bool {
	n := float64(w.nthreads)
	return p.config.PipelineDuration > 0 && w.usedSlots() < w.nthreads*p.config.PipelineTasks &&
		w.pipelinedSeconds < n*p.config.PipelineDuration.Seconds()
}

// fitsPipeline reports whether a worker may get this task in advance. Besides the work and
// the expected size of results, the number of finished short runs is a limit, so that a new
// name starts slowly. Users of Dask's own workers expect that no more results wait in memory for later tasks than
// worker-saturation allows, so those do not get tasks in advance that others depend on. Neither do other workers for Python
// when it is as low as 1.
func (p *placement) fitsPipeline(w *worker, t *task, n int) bool {
	stats := t.prefix
	isStrict := func() bool { return w.isDasks() || p.config.WorkerSaturation <= 1 && w.supportsRuntime(pythonRuntime) }
	return (len(t.dependents) == 0 || !isStrict()) && p.hasPipelineRoom(w) && n < w.slots+stats.samples &&
		float64(n+1)*stats.meanBytes <= float64(p.config.PipelineBytes) &&
		w.pipelinedSeconds+stats.meanDuration <= float64(w.nthreads)*p.config.PipelineDuration.Seconds()
}
