package state

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// pythonRuntime is the runtime of tasks and workers that do not name one.
const pythonRuntime = "python"

// restrictions say which workers may run a task. Tasks with equal restrictions share them,
// and wait in the same queue.
//
// A worker must satisfy all kinds of restrictions: it is one of the named workers, it has
// each of the resources, and it supports the runtime. Being one of the named workers means
// that its address, with or without protocol, its name or its host is among the names. So a
// task that names a host and needs a GPU runs on a worker of that host with a GPU, or not
// at all. If the restrictions are loose, the names are only a preference.
type restrictions struct {
	id             string
	runtime        string
	program        string   // that has the tasks' functions; "" means the worker's own process
	workers        []string // addresses, names or hosts; empty means all
	resources      wire.Resources
	loose          bool // workers is only a preference
	tasks          int
	unrunnable     int // number of these tasks that no worker can run now
	queue          taskQueue
	inQueues       bool      // they are in placement.queues
	noWorkerSince  time.Time // when the last worker that could run the queued tasks left; zero while there is one
	platforms      []string  // that the program was built for; nil if that does not matter or is not known
	anyPlatform    bool      // no running worker that could run the tasks has one of the platforms
	checkedVersion uint64
	placeableNow   bool // a running worker can run the tasks; valid for checkedVersion of the workers
	placeableLater bool // a worker that is stopped, lost or may still start could run them later
}

// restrictionsOf returns the restrictions of a task whose functions are in program.
func (p *placement) restrictionsOf(d *wire.TaskDef, program string) *restrictions {
	runtime := d.Runtime
	if runtime == "" {
		runtime = pythonRuntime
	}
	needs := positiveResources(d.Resources)
	loose := d.AllowOther && len(d.Workers) > 0
	if l := p.lastRestrictions; l != nil && l.runtime == runtime && l.program == program && l.loose == loose &&
		slices.Equal(l.workers, d.Workers) && maps.Equal(l.resources, needs) {
		return l
	}
	id := runtime + "\x00" + program
	if len(d.Workers) > 0 || len(needs) > 0 {
		id = restrictionsID(d, needs, id)
	}
	l := p.restrictions[id]
	if l == nil {
		l = &restrictions{id: id, queue: newTaskQueue(), runtime: strings.Clone(runtime), program: strings.Clone(program), workers: slices.Clone(d.Workers),
			resources: maps.Clone(needs), loose: loose, platforms: p.platforms[program]}
		p.restrictions[id] = l
	}
	p.lastRestrictions = l
	return l
}

// isFree reports whether the tasks neither name workers nor need resources.
func (l *restrictions) isFree() bool { return len(l.workers) == 0 && len(l.resources) == 0 }

// positiveResources removes amounts that are not positive.
func positiveResources(r wire.Resources) wire.Resources {
	for _, n := range r {
		if n <= 0 {
			r = maps.Clone(r) // the caller keeps the original
			maps.DeleteFunc(r, func(_ string, n float64) bool { return n <= 0 })
			break
		}
	}
	return r
}

// restrictionsID returns a text that only equal restrictions share. prefix says the runtime and
// the program.
func restrictionsID(d *wire.TaskDef, needs wire.Resources, prefix string) string {
	ws := slices.Sorted(slices.Values(d.Workers))
	var b strings.Builder
	fmt.Fprintf(&b, "%s\x00%t\x00%q\x00", prefix, d.AllowOther, ws)
	for _, r := range slices.Sorted(maps.Keys(needs)) {
		fmt.Fprintf(&b, "%q=%g,", r, needs[r])
	}
	return b.String()
}

func (p *placement) releaseRestrictions(t *task) {
	l := t.restrictions
	t.restrictions = nil
	if l == nil {
		return
	}
	if l.tasks--; l.tasks == 0 && l.queue.length == 0 {
		delete(p.restrictions, l.id)
		if p.lastRestrictions == l {
			p.lastRestrictions = nil
		}
	}
}

// allows reports whether a worker may run the tasks at all.
func (l *restrictions) allows(w *worker) bool {
	return w.supportsRuntime(l.runtime) && l.hasResources(w) && (l.loose || l.names(w)) && l.fitsPlatform(w)
}

// fitsPlatform reports whether the program was built for the worker's platform. If it was built for that of no
// worker, all workers fit: the one that gets the task fails it with an error that says what to do.
func (l *restrictions) fitsPlatform(w *worker) bool {
	return l.platforms == nil || l.anyPlatform || w.registration.Program == l.program || slices.Contains(l.platforms, w.registration.Platform)
}

// names reports whether the worker is one of the named ones.
func (l *restrictions) names(w *worker) bool {
	if len(l.workers) == 0 {
		return true
	}
	for _, n := range l.workers {
		if n == w.address || n == w.registration.Name || n == w.registration.Host || n == w.hostPort {
			return true
		}
	}
	return false
}

// hasResources reports whether the worker has the resources, even if they are in use.
func (l *restrictions) hasResources(w *worker) bool {
	for r, n := range l.resources {
		if !(w.registration.Resources[r] >= n) || math.IsInf(n, 0) { // this form is also right for NaN
			return false
		}
	}
	return true
}

// hasResourcesFree reports whether the worker has the resources free at the moment.
func (l *restrictions) hasResourcesFree(w *worker) bool {
	for r, n := range l.resources {
		if w.usedResources[r]+n > w.registration.Resources[r]+1e-9 {
			return false
		}
	}
	return true
}

// hasResourcesLeft reports whether the worker may get one more task that needs these
// resources. One task may wait there for its resources; if more did, they could not go to
// another worker.
func (l *restrictions) hasResourcesLeft(w *worker) bool {
	for r := range l.resources {
		if w.usedResources[r] > w.registration.Resources[r]-1e-9 {
			return false
		}
	}
	return true
}

// placeable reports whether a running worker can run the tasks now, and whether one could
// that is stopped, was lost recently, or may still start.
func (p *placement) placeable(l *restrictions) (now, later bool) {
	if l.checkedVersion != p.workers.version {
		l.checkedVersion = p.workers.version
		l.placeableNow, l.placeableLater = p.findPlaceable(l)
	}
	return l.placeableNow, l.placeableLater
}

// updateAnyPlatform must be called for new restrictions, and after each change of the workers.
func (p *placement) updateAnyPlatform(l *restrictions) {
	if l.platforms != nil {
		p.placeable(l)
	}
}

// findPlaceable also sets anyPlatform.
func (p *placement) findPlaceable(l *restrictions) (now, later bool) {
	l.anyPlatform = false
	if now, later = p.findAllowed(l); now || l.platforms == nil {
		return now, later
	}
	l.anyPlatform = true
	return p.findAllowed(l)
}

func (p *placement) findAllowed(l *restrictions) (now, later bool) {
	for _, w := range p.workers.list {
		if l.allows(w) {
			if w.running() {
				return true, true
			}
			later = true
		}
	}
	for _, w := range p.workers.lost {
		if p.event.now.Sub(w.lastSeen) < rejoinTimeout && l.allows(w) {
			later = true
		}
	}
	return false, later || slices.ContainsFunc(p.workers.pools, func(p *workerPool) bool { return p.mayRun(l) })
}

// describe lists the restrictions for error messages.
func (l *restrictions) describe() string {
	var s strings.Builder
	s.WriteString("runtime " + l.runtime)
	if len(l.workers) > 0 && !l.loose {
		fmt.Fprintf(&s, ", one of the workers or hosts %q", l.workers)
	}
	for _, r := range slices.Sorted(maps.Keys(l.resources)) {
		fmt.Fprintf(&s, ", resource %s >= %g", r, l.resources[r])
	}
	return s.String()
}

// explainUnrunnable explains for each kind of restriction how many workers satisfy it.
func (ix *workerIndex) explainUnrunnable(l *restrictions) string {
	if len(ix.list) == 0 {
		return "no worker is connected"
	}
	var withRuntime, named, withResources int
	offered := map[string]bool{}
	for _, w := range ix.list {
		for _, r := range w.registration.Runtimes {
			offered[r] = true
		}
		if w.supportsRuntime(l.runtime) {
			withRuntime++
		}
		if l.loose || l.names(w) {
			named++
		}
		if l.hasResources(w) {
			withResources++
		}
	}
	s := fmt.Sprintf("%d of %d workers support the runtime %s", withRuntime, len(ix.list), l.runtime)
	if withRuntime == 0 {
		s += fmt.Sprintf(" (they support %s)", strings.Join(slices.Sorted(maps.Keys(offered)), ", "))
		if l.runtime == pythonRuntime {
			s += "; `gdask worker --worker-class=python` starts one for functions of Python"
		}
	}
	if len(l.workers) > 0 && !l.loose {
		s += fmt.Sprintf(", %d are among %q", named, l.workers)
	}
	if len(l.resources) > 0 {
		s += fmt.Sprintf(", %d have the resources", withResources)
	}
	return s
}

// SetResources changes the amounts of the named resources that a worker has.
type SetResources struct {
	Worker    string
	Resources map[string]float64
}

// SetRestrictions changes the workers (addresses, names or hosts) that may run tasks; none
// means all. Tasks that are assigned already stay where they are.
type SetRestrictions struct {
	Workers    map[wire.Key][]string
	StimulusID string
}

// ProgramPlatforms says for which platforms, such as "linux/amd64", a program was built. Until then its tasks may
// run anywhere: the scheduler finds out when a worker with another platform asks for the program.
type ProgramPlatforms struct {
	Program   string
	Platforms []string
}

// maxPlatforms is the number of programs whose platforms are remembered. Forgotten ones are learned again.
const maxPlatforms = 1000

func (e ProgramPlatforms) apply(m *Machine) {
	p := &m.placement
	if p.platforms == nil || len(p.platforms) >= maxPlatforms {
		p.platforms = make(map[string][]string)
	}
	p.platforms[e.Program] = e.Platforms
	for _, l := range p.restrictions {
		if l.program == e.Program {
			l.platforms = e.Platforms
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
	m.placement.workersChanged()
}

func (e SetRestrictions) apply(m *Machine) {
	m.event.stimulus = e.StimulusID
	for _, k := range slices.Sorted(maps.Keys(e.Workers)) {
		t := m.tasks.Get(k)
		if t == nil || t.restrictions == nil {
			continue // data is not computed
		}
		m.restrictWorkers(t, e.Workers[k], t.restrictions.loose)
	}
	m.placement.workersChanged()
}

// restrictWorkers changes the workers (addresses, names or hosts) that may run a task.
func (m *Machine) restrictWorkers(t *task, workers []string, loose bool) {
	if t.state == Queued || t.state == NoWorker {
		m.transition(t, Released) // this takes it from its old queue
	}
	old := t.restrictions
	m.placement.releaseRestrictions(t)
	t.restrictions = m.placement.restrictionsOf(&wire.TaskDef{Runtime: old.runtime, Resources: old.resources, Workers: workers, AllowOther: loose}, old.program)
	t.restrictions.tasks++
}

// HeldBack are tasks that are ready, and wait because of their restrictions.
type HeldBack struct {
	Tasks   int
	Example wire.Key
	Prefix  string // of Example
	Needs   string // such as "the resource GPU >= 1"
	// Missing says why no worker can run them; "" when some can, and are busy.
	Missing string
}

// HeldBack returns the tasks that no worker can run, and those that are queued for certain workers or resources. The largest groups are
// first.
func (m *Machine) HeldBack() (all []HeldBack) {
	examples := map[*restrictions]*task{}
	seen := 0
	for t := range m.placement.unrunnable.eachWhile {
		examples[t.restrictions] = cmp.Or(examples[t.restrictions], t)
		if seen++; seen == maxExamples {
			break
		}
	}
	for l, t := range examples {
		all = append(all, HeldBack{l.unrunnable, t.key, t.prefix.name, l.needs(), m.workers.missing(l)})
	}
	for _, l := range m.placement.queues {
		if len(l.resources) == 0 && (len(l.workers) == 0 || l.loose) {
			continue
		}
		for t := range l.queue.eachWhile {
			all = append(all, HeldBack{l.queue.length, t.key, t.prefix.name, l.needs(), ""})
			break
		}
	}
	slices.SortFunc(all, func(a, b HeldBack) int {
		return cmp.Or(cmp.Compare(b.Tasks, a.Tasks), cmp.Compare(a.Example, b.Example))
	})
	return all
}

// maxExamples is how many tasks without a worker HeldBack looks at.
const maxExamples = 10_000

// needs says the restrictions that users have given, or else the runtime.
func (l *restrictions) needs() string {
	var parts []string
	for _, r := range slices.Sorted(maps.Keys(l.resources)) {
		parts = append(parts, fmt.Sprintf("the resource %s >= %g", r, l.resources[r]))
	}
	if len(l.workers) > 0 && !l.loose {
		parts = append(parts, "the worker or host "+strings.Join(l.workers, " or "))
	}
	return cmp.Or(strings.Join(parts, " and "), "the runtime "+l.runtime)
}

// missing says in short why no worker can run the tasks.
func (ix *workerIndex) missing(l *restrictions) string {
	switch {
	case slices.ContainsFunc(ix.list, l.allows):
		return "the workers that fit are paused or about to end"
	case !slices.ContainsFunc(ix.list, l.hasResources):
		return "no worker has that"
	}
	return ix.explainUnrunnable(l)
}
