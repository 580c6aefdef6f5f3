package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// This file decides which workers can run a task at all, regardless of their load, and explains why if none can.

// restrictions determines which workers can run a task. Tasks with identical restrictions
// share one instance and wait in the same queue.
//
// A worker must satisfy every type of restriction: it must be one of the named workers,
// have all of the resources, and support the runtime. A worker matches a name by its
// address (with or without the protocol), its name or its host. For example, a task that
// names a host and requires a GPU runs only on a worker on that host that has a GPU.
// Loose restrictions treat the names as a preference.
type restrictions struct {
	// restrictionsAvoiding sets these from the first task's definition.
	id          string          // key in placement.restrictions
	runtime     string          // such as "python" or "go"
	program     string          // program that defines the tasks' functions; empty for the worker's own process
	group       string          // pool group of a batch's tasks
	workers     []string        // addresses, names or hosts; empty allows any worker
	workerNames map[string]bool // the same as a set; nil unless there are many
	loose       bool            // workers is only a preference

	recent *recentRuns // of all tasks of the runtime

	// setNeeds derives these from the requested resources.
	requested         wire.Resources // as submitted
	resources         wire.Resources // those that a task holds while it runs
	resourceSelectors []selector     // those that only some workers have, for searches
	threads           int            // number of threads; at least 1
	timeLimit         float64        // seconds of lifetime that a worker must have left; 0 if there is no limit
	weighted          bool           // a task needs several threads or reserves memory, so it may reserve a worker

	// These follow the tasks as they are defined, queued and forgotten.
	tasks         int         // number of known tasks; the restrictions are removed at 0
	unrunnable    int         // number of those in the no-worker state
	batchBacklog  int         // tasks that batches will add later; valid after countBatchBacklogs
	queue         sharedQueue // those in the queued state
	queuePosition int         // in placement.queues, while the queue has tasks
	sleep         sleepState  // whether dispatches skip the queue
	reserved      *worker     // the worker that one of the queued tasks has reserved

	// placeable caches these until the workers change.
	checkedVersion uint64         // workerIndex.version for which they hold
	placeableNow   bool           // a running worker can run the tasks
	placeableLater bool           // a stopped, lost or not yet started worker could run them
	mayGetWorker   bool           // a worker could run them after a switch of its Python environment
	support        runtimeSupport // whether their runtime is what keeps them from running
	shortage       string         // the warning for their clients if every worker is too small; usually empty
	anyPlatform    bool           // no otherwise eligible running worker matches platforms

	platforms     []string   // platforms that the program was built for; nil until ProgramPlatforms reports them
	avoid         avoidance  // workers on which the tasks are likely to fail
	noWorkerSince clock.Time // when an evaluation first found no worker for the queued tasks; zero if one exists
	knownShortage string     // shortage at the latest evaluation that found no-worker tasks

	// Searches in a large cluster leave these hints for the next one.
	failedSearch failedSearch // the last search that found no worker with room
	fewestActors int          // actors on the worker that was last chosen for an actor

	// These apply only to Python tasks.
	environment    *environment // in which they run; nil for other tasks
	pythonVersion  string       // their client's Python version; empty if any will do
	needsDedicated bool         // they must wait for a dedicated Python worker; updated by each evaluation
	claim          Claim        // set only for a RequestEnvironment
	unservedSince  clock.Time   // since when no worker has served them; set by findDemands, and zero if one does
	shortSince     clock.Time   // likewise, since when they could have used more threads
}

// restrictionsOf returns the shared restrictions for task d, whose function is defined in
// program.
func (p *placement) restrictionsOf(d *wire.TaskDef, program string) *restrictions {
	return p.restrictionsAvoiding(d, program, Location{})
}

// restrictionsAvoiding is like restrictionsOf, for a retry of a run that failed at a location, unless that is zero.
func (p *placement) restrictionsAvoiding(d *wire.TaskDef, program string, failedAt Location) *restrictions {
	runtime := d.Runtime
	if runtime == "" {
		runtime = pythonRuntime
	}

	needs := positiveResources(d.Resources)
	loose := d.AllowOther && len(d.Workers) > 0

	// Consecutive tasks usually have the same restrictions, which saves building the ID.
	if rs := p.lastRestrictions; rs != nil && rs.runtime == runtime && rs.program == program && rs.loose == loose &&
		slices.Equal(rs.workers, d.Workers) && maps.Equal(rs.requested, needs) && rs.avoid.failedAt == failedAt {
		return rs
	}

	id := runtime + "\x00" + program
	if len(d.Workers) > 0 || len(needs) > 0 {
		id = restrictionsID(d, needs, id)
	}
	if failedAt != (Location{}) {
		id += fmt.Sprintf("\x00%q", failedAt)
	}

	rs := p.restrictions[id]
	if rs == nil {
		rs = &restrictions{
			id:        id,
			queue:     newSharedQueue(),
			runtime:   strings.Clone(runtime),
			program:   strings.Clone(program),
			workers:   slices.Clone(d.Workers),
			loose:     loose,
			platforms: p.platforms[program],
			avoid:     avoidance{failedAt: failedAt},
		}

		if group, isBatch := strings.CutPrefix(rs.program, batchProgram); isBatch {
			rs.group = GroupOf(group)
		}
		rs.recent = p.workers.recentRunsOf(rs.runtime)
		rs.setNeeds(needs)
		rs.indexWorkers()
		if runtime == pythonRuntime {
			p.environments.use(rs)
		}
		rs.needsDedicated = p.workers.needsDedicated(rs)
		p.restrictions[id] = rs
	}

	p.lastRestrictions = rs
	return rs
}

// definition returns the part of a task's definition from which rs was made.
func (rs *restrictions) definition() *wire.TaskDef {
	return &wire.TaskDef{Runtime: rs.runtime, Resources: rs.requested, Workers: rs.workers, AllowOther: rs.loose}
}

// isUnrestricted reports whether there are no worker or resource restrictions.
func (rs *restrictions) isUnrestricted() bool {
	return len(rs.workers) == 0 && len(rs.requested) == 0 && rs.group == "" && !rs.avoid.isRetry()
}

// positiveResources returns r without any zero or negative amounts.
func positiveResources(r wire.Resources) wire.Resources {
	for _, n := range r {
		if n <= 0 {
			r = maps.Clone(r) // do not modify the caller's map
			maps.DeleteFunc(r, func(_ string, n float64) bool { return n <= 0 })
			break
		}
	}
	return r
}

// restrictionsID returns a string that uniquely identifies a set of restrictions. prefix
// encodes the runtime and the program.
func restrictionsID(d *wire.TaskDef, needs wire.Resources, prefix string) string {
	ws := slices.Sorted(slices.Values(d.Workers))
	var b strings.Builder
	fmt.Fprintf(&b, "%s\x00%t\x00%q\x00", prefix, d.AllowOther, ws)
	for _, r := range slices.Sorted(maps.Keys(needs)) {
		fmt.Fprintf(&b, "%q=%g,", r, needs[r])
	}
	return b.String()
}

// releaseRestrictions detaches t from its restrictions, and removes them if it was their last task.
func (p *placement) releaseRestrictions(t *task) {
	rs := t.restrictions
	t.restrictions = nil
	if rs == nil {
		return
	}

	rs.tasks--
	if rs.tasks == 0 && rs.queue.length == 0 {
		delete(p.restrictions, rs.id)
		rs.environment.release()
		if p.lastRestrictions == rs {
			p.lastRestrictions = nil
		}
	}
}

// allows reports whether w satisfies the restrictions, regardless of its current load.
func (rs *restrictions) allows(w *worker) bool {
	return rs.timeLimit <= w.secondsLeft && rs.isCompatible(w) && !rs.skipsStandby(w)
}

// isCompatible is like allows, but ignores how much time w has left and whether it is on standby.
func (rs *restrictions) isCompatible(w *worker) bool {
	return w.supportsRuntime(rs.runtime) && (w.capabilities().RunsBatches || !rs.isBatch()) && rs.selects(w) &&
		rs.fitsPlatform(w) && rs.fitsPython(w)
}

// selects reports whether w satisfies the worker and resource restrictions.
func (rs *restrictions) selects(w *worker) bool {
	return rs.fitsGroup(w) && rs.hasResources(w) && (rs.loose || rs.names(w))
}

// fitsPlatform reports whether the program was built for w's platform. If it was not
// built for any worker's platform, every worker matches, so that the worker that receives
// the task can fail it with an actionable error.
func (rs *restrictions) fitsPlatform(w *worker) bool {
	return rs.platforms == nil || rs.anyPlatform || w.registration.Program == rs.program ||
		slices.Contains(rs.platforms, w.registration.Platform)
}

// names reports whether w matches the worker restriction.
func (rs *restrictions) names(w *worker) bool {
	if len(rs.workers) == 0 {
		return true
	}

	if set := rs.workerNames; set != nil && len(w.python.formerNames) == 0 {
		return set[w.address] || set[w.registration.Name] || set[w.registration.Host] || set[w.hostPort]
	}

	for _, n := range rs.workers {
		if n == w.address || n == w.registration.Name || n == w.registration.Host || n == w.hostPort || w.python.formerNames[n] {
			return true
		}
	}
	return false
}

// indexWorkers builds workerNames if the list of workers is too long to scan for each check.
func (rs *restrictions) indexWorkers() {
	if len(rs.workers) <= maxComparedWorkers {
		return
	}

	rs.workerNames = make(map[string]bool, len(rs.workers))
	for _, name := range rs.workers {
		rs.workerNames[name] = true
	}
}

// placeable reports whether a running worker can run the tasks now, and whether a
// stopped, recently lost or not yet started worker could run them later.
func (p *placement) placeable(rs *restrictions) (now, later bool) {
	if rs.checkedVersion != p.workers.version {
		rs.checkedVersion = p.workers.version
		rs.placeableNow, rs.placeableLater = p.findPlaceable(rs)
		rs.mayGetWorker = !rs.placeableNow && p.mayGetWorker(rs)
		rs.placeableLater = rs.placeableLater || rs.mayGetWorker
		rs.support = runtimeSupport{}

		// Look for an explanation only if waiting will not help.
		if !rs.placeableLater {
			rs.support = p.workers.findSupport(rs)
		}
		if rs.support.problem != "" && rs.runtime == pythonRuntime && p.config.RefusesCommands {
			rs.support.problem = "programs.senders: nobody turns Python off on default workers " +
				"without --runtimes=go,python; " + rs.support.problem
		}

		if !rs.placeableLater && !rs.support.expected {
			if rejection := p.findRejection(rs); rejection != "" {
				rs.support = runtimeSupport{problem: rejection, rejected: true}
			}
		}
		rs.shortage = p.findShortage(rs)
	}
	return rs.placeableNow, rs.placeableLater
}

// updateFallbacks refreshes rs.anyPlatform and rs.avoid.tolerated. It must be called for new restrictions and
// whenever the workers change.
func (p *placement) updateFallbacks(rs *restrictions) {
	if rs.platforms != nil || p.mayAvoid(rs) {
		p.placeable(rs)
	}
}

// findPlaceable computes the result of placeable, and sets the fallbacks as a side effect.
func (p *placement) findPlaceable(rs *restrictions) (now, later bool) {
	rs.anyPlatform = false
	p.updateTolerance(rs)
	now, later = p.findAllowed(rs)
	if now || rs.platforms == nil {
		return now, later
	}

	// No running worker has a platform of the program, so try again with any; see fitsPlatform.
	rs.anyPlatform = true
	p.updateTolerance(rs)
	return p.findAllowed(rs)
}

// findAllowed is findPlaceable with the current fallbacks.
func (p *placement) findAllowed(rs *restrictions) (now, later bool) {
	ix := &p.workers
	runsNow := func(w *worker) bool { return w.acceptsTasks() && rs.prefers(w) }
	if anyOf(ix.search(workerQuery{restrictions: rs, level: levelFull}), runsNow) {
		return true, true
	}

	// A registered worker that is not running may resume, a lost one may reconnect, and a pool may start one.
	later = anyOf(ix.search(workerQuery{restrictions: rs}), rs.allows) ||
		p.awaitsLostWorker(rs) || ix.returning ||
		slices.ContainsFunc(ix.pools, func(p *workerPool) bool { return p.mayRun(rs) })
	return false, later
}

// awaitsLostWorker reports whether a worker that may still reconnect could run the tasks.
func (p *placement) awaitsLostWorker(rs *restrictions) bool {
	isAwaited := func(w *worker) bool { return p.event.now.Sub(w.lastSeen) < rejoinTimeout && rs.allowsAfterSwitch(w) }
	if len(rs.workers) == 0 || rs.loose {
		return slices.ContainsFunc(p.workers.lost, isAwaited)
	}

	return slices.ContainsFunc(rs.workers, func(name string) bool {
		return slices.ContainsFunc(p.workers.lostNamed[name], isAwaited)
	})
}

// explainUnrunnable names the requirement that no worker meets, or what delays a switch.
func (m *Machine) explainUnrunnable(rs *restrictions) string {
	if m.placement.awaitsSwitch(rs) {
		_, reason := m.explainWait(rs)
		return reason
	}
	return m.workers.explainUnrunnable(rs)
}

// explainUnrunnable is like the Machine's method, for tasks that no switch can help.
func (ix *workerIndex) explainUnrunnable(rs *restrictions) string {
	workers := slices.DeleteFunc(slices.Clone(ix.list), func(w *worker) bool { return !rs.fitsGroup(w) })
	none := func(meets func(*worker) bool) bool { return !slices.ContainsFunc(workers, meets) }

	// Temporary obstacles come first, and then the requirements one at a time.
	switch shortage := rs.describeShortage(workers); {
	case !none(func(w *worker) bool { return w.contact == Absent && rs.allows(w) }):
		return "an eligible worker is absent, and the scheduler is waiting for it to reconnect"
	case !none(func(w *worker) bool { return w.acceptsTasks() && rs.allows(w) && !rs.prefers(w) }):
		return "they have failed on the connected workers, and wait for one that is starting"
	case !none(rs.allows):
		return "all eligible workers are paused or shutting down"
	case rs.support.problem != "":
		return rs.support.problem
	case len(workers) == 0:
		return "no worker is connected"
	case shortage != "":
		return shortage
	case none(rs.hasResources):
		return "no worker has the required resources"
	case !rs.loose && none(rs.names):
		return "no such worker is connected"
	case rs.environment != nil && !none(rs.allowsApartFromPython):
		return rs.describeRejection(workers[slices.IndexFunc(workers, rs.allowsApartFromPython)])
	case none(func(w *worker) bool { return w.supportsRuntime(rs.runtime) }):
		return "no connected worker supports the runtime " + rs.runtime
	case rs.isBatch() && none(func(w *worker) bool { return w.capabilities().RunsBatches }):
		return "no connected worker runs batches"
	}

	return "no worker that supports the runtime " + rs.runtime + " meets all requirements"
}

// SetResources updates the amounts of the named resources on a worker.
type SetResources struct {
	Worker    string
	Resources map[string]float64
}

// SetRestrictions sets the workers (addresses, names or hosts) that can run each task. An
// empty list allows any worker. Tasks that are already assigned are not moved.
type SetRestrictions struct {
	Workers    map[wire.Key][]string
	StimulusID string
}

// ProgramPlatforms reports the platforms, such as "linux/amd64", that a program was built
// for. Until this event, the program's tasks can run anywhere: the scheduler learns the
// platforms only when a worker on a different platform requests the program.
type ProgramPlatforms struct {
	Program   string
	Platforms []string
}

// maxPlatforms is the maximum number of programs whose platforms are cached. Evicted
// entries are learned again as needed.
const maxPlatforms = 1000

func (e ProgramPlatforms) apply(m *Machine) {
	p := &m.placement
	if p.platforms == nil || len(p.platforms) >= maxPlatforms {
		for _, program := range slices.Sorted(maps.Keys(p.platforms)) {
			m.journal.add(record.Platforms.Delete(program))
		}
		p.platforms = make(map[string][]string)
	}

	m.journal.add(record.Platforms.Put(e.Program, e.Platforms))
	p.platforms[e.Program] = e.Platforms

	for _, rs := range p.restrictions {
		if rs.program == e.Program {
			rs.platforms = e.Platforms
		}
	}
	m.placement.workersChanged()
}

func (e SetResources) apply(m *Machine) {
	w := m.workers.byAddress[e.Worker]
	if w == nil {
		return
	}

	r := maps.Clone(w.registration.Resources) // snapshots share the old map
	if r == nil {
		r = map[string]float64{}
	}

	maps.Copy(r, e.Resources)
	w.registration.Resources = r
	m.workers.propertiesChanged(w)
	m.placement.workersChanged()
}

func (e SetRestrictions) apply(m *Machine) {
	m.event.stimulus = e.StimulusID

	for _, k := range slices.Sorted(maps.Keys(e.Workers)) {
		t := m.tasks.Get(k)
		if t == nil || t.restrictions == nil {
			continue // pure data is never computed
		}
		m.restrictWorkers(t, e.Workers[k], t.restrictions.loose)
		m.journal.amend(t)
	}
	m.placement.workersChanged()
}

// restrictWorkers sets the workers (addresses, names or hosts) that can run t.
func (m *Machine) restrictWorkers(t *task, workers []string, loose bool) {
	if t.state == Queued || t.state == NoWorker {
		m.transition(t, Released) // removes t from its old queue
	}

	old := t.restrictions
	d := old.definition()
	d.Workers = workers
	d.AllowOther = loose

	// The old ones are released last, or a Python environment without other tasks would forget which workers refused it.
	rs := m.placement.restrictionsOf(d, old.program)
	rs.tasks++
	m.placement.releaseRestrictions(t)
	t.restrictions = rs
}

// BlockedTasks describes a group of ready tasks that are blocked by their restrictions.
type BlockedTasks struct {
	Tasks   int
	Example wire.Key
	Prefix  string // task prefix of Example
	Needs   string // such as "the resource GPU >= 1"

	// Missing explains why no worker can run the tasks. It is empty if eligible workers
	// exist but are busy.
	Missing string

	AwaitsSwitch bool // a worker could run them after a switch; see EnvironmentWaits
}

// BlockedTasks returns the tasks that no worker can run and the tasks that are queued for
// specific workers or resources, largest group first.
func (m *Machine) BlockedTasks() (all []BlockedTasks) {
	m.countBatchBacklogs()

	examples := map[*restrictions]*task{}
	seen := 0
	for t := range m.placement.unrunnable.eachWhile {
		examples[t.restrictions] = cmp.Or(examples[t.restrictions], t)
		seen++
		if seen == maxExamples {
			break
		}
	}

	for rs, t := range examples {
		all = append(all, BlockedTasks{
			Tasks:   rs.unrunnable + rs.batchBacklog,
			Example: t.key,
			Prefix:  t.prefix.name,
			Needs:   rs.describeRequirements(),
			Missing: m.explainUnrunnable(rs),

			AwaitsSwitch: m.placement.awaitsSwitch(rs),
		})
	}

	for _, rs := range m.placement.queues {
		missing := ""
		if m.placement.awaitsSwitch(rs) {
			missing = m.explainUnrunnable(rs)
		} else if len(rs.resources) == 0 && (len(rs.workers) == 0 || rs.loose) {
			continue
		}

		for t := range rs.queue.eachWhile {
			all = append(all, BlockedTasks{
				Tasks:   rs.queue.length + rs.batchBacklog,
				Example: t.key,
				Prefix:  t.prefix.name,
				Needs:   rs.describeRequirements(),
				Missing: missing,

				AwaitsSwitch: missing != "",
			})
			break
		}
	}

	slices.SortFunc(all, func(a, b BlockedTasks) int {
		return cmp.Or(cmp.Compare(b.Tasks, a.Tasks), cmp.Compare(a.Example, b.Example))
	})

	return all
}

// maxExamples is the maximum number of no-worker tasks that BlockedTasks examines.
const maxExamples = 10_000

// describeRequirements describes the user-specified restrictions, or the runtime if there are none.
func (rs *restrictions) describeRequirements() string {
	parts := rs.describeNeeds()
	if len(rs.workers) > 0 && !rs.loose {
		parts = append(parts, "the worker or host "+strings.Join(rs.workers, " or "))
	}
	return cmp.Or(strings.Join(parts, " and "), "the runtime "+rs.runtime)
}
