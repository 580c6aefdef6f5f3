package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// This file explains to users why their Python tasks are waiting for a worker to switch environments.

// Values of EnvironmentWait.Obstacle, from the mildest to the most lasting.
const (
	WaitSwitching    = "switching"
	WaitBusy         = "turn"
	WaitEdit         = "edit"
	WaitShuffle      = "shuffle"
	WaitFailedSwitch = "failed-switch"
	WaitActors       = "actors"
	WaitNoNanny      = "no-nanny"
)

var obstacles = []string{WaitSwitching, WaitBusy, WaitEdit, WaitShuffle, WaitFailedSwitch, WaitActors, WaitNoNanny}

// Clients are warned when an obstacle has lasted for blockedWarningTime, or a wait for busy workers for busyWarningTime.
const blockedWarningTime, busyWarningTime = 5 * time.Second, 4 * minBindingTime

// EnvironmentWait describes the ready tasks of an environment that wait for a worker to switch to it.
type EnvironmentWait struct {
	Environment string // an ID, or wire.OwnEnvironment
	Tasks       int
	Clients     []string // IDs of the environment's clients that have unfinished tasks
	Since       time.Time
	Obstacle    string // such as WaitActors
	Reason      string // for a user, with the fix
}

// EnvironmentWaits returns the environments whose tasks wait for a switch, ordered by ID.
func (m *Machine) EnvironmentWaits() (waits []EnvironmentWait) {
	p := &m.placement
	if !p.environments.anySent() {
		return nil
	}

	byID := map[string]*EnvironmentWait{}
	for _, id := range slices.Sorted(maps.Keys(p.restrictions)) {
		rs := p.restrictions[id]
		if rs.queue.length+rs.unrunnable == 0 || !p.awaitsSwitch(rs) {
			continue
		}

		e := rs.environment
		if byID[e.id] == nil {
			wait := &EnvironmentWait{Environment: e.id, Clients: m.busyClients(e.id), Since: m.clock.Wall(cmp.Or(e.waitingSince, m.event.now))}
			wait.Obstacle, wait.Reason = m.explainWait(rs)
			byID[e.id] = wait
		}
		byID[e.id].Tasks += rs.queue.length + rs.unrunnable
	}

	for _, id := range slices.Sorted(maps.Keys(byID)) {
		waits = append(waits, *byID[id])
	}
	return waits
}

// awaitsSwitch reports whether Python tasks have no worker, but could get one through a switch.
func (p *placement) awaitsSwitch(rs *restrictions) bool {
	if rs.environment == nil || !p.environments.anySent() {
		return false
	}
	now, _ := p.placeable(rs)
	return !now && rs.mayGetWorker
}

// busyClients returns the sorted IDs of an environment's clients that have unfinished tasks.
func (m *Machine) busyClients(environment string) (ids []string) {
	for id, c := range m.clients.byID {
		s := m.placement.shares.byClient[id]
		uses := c.python.Binding() == environment || m.placement.environments.byID[environment].leftBy == id
		if s != nil && c.pythonProgram != "" && uses &&
			s.lanes[tinyLane].unfinished+s.lanes[smallLane].unfinished+s.lanes[mainLane].unfinished > 0 {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// explainWait returns the mildest obstacle among the workers that could switch for rs, and describes it.
func (m *Machine) explainWait(rs *restrictions) (obstacle, reason string) {
	wanted := DescribeEnvironment(rs.environment.id)
	for _, s := range m.placement.environments.switches {
		if s.to != rs.environment || !rs.allowsAfterSwitch(s.worker) {
			continue
		}
		if s.requested() {
			return WaitSwitching, fmt.Sprintf("worker %s is switching to %s", s.worker.registration.Name, wanted)
		}
		if reason := m.explainEditWait(s.worker, s.to); reason != "" {
			return WaitEdit, reason
		}
		return WaitSwitching, fmt.Sprintf("worker %s will switch to %s once its running tasks have finished",
			s.worker.registration.Name, wanted)
	}

	var example *worker
	for _, w := range m.workers.list {
		if rs.allows(w) || !rs.allowsAfterSwitch(w) {
			continue
		}

		if w.isDownloading(rs.environment) {
			return WaitSwitching, fmt.Sprintf("worker %s is downloading %s", w.registration.Name, wanted)
		}

		found := cmp.Or(m.obstacleTo(w, rs.environment), WaitBusy)
		if example == nil || slices.Index(obstacles, found) < slices.Index(obstacles, obstacle) {
			example = w
			obstacle = found
		}
	}

	if example == nil { // the only candidate is being switched to a third environment
		return WaitBusy, "the workers serve other environments, and " + wanted + " is waiting for its turn; add workers to run both at once"
	}

	switch reason := m.explainEditWait(example, rs.environment); {
	case reason != "" && obstacle == WaitBusy:
		return WaitEdit, reason
	case reason != "" && obstacle == WaitActors:
		return WaitActors, reason
	}

	name := example.registration.Name
	if declined := example.python.rebind.declined[rs.environment.id]; declined != "" {
		name += ", which needs a restart (" + declined + "),"
	}
	return obstacle, fmt.Sprintf("no worker serves %s, and worker %s %s", wanted, name, example.describeObstacle(obstacle))
}

// describeObstacle completes a sentence that begins with w's name.
func (w *worker) describeObstacle(obstacle string) string {
	switch obstacle {
	case WaitShuffle:
		return "cannot switch to it until another program's shuffle has finished; wait, or add workers"
	case WaitFailedSwitch:
		return "failed to switch to it and will try again: " + strings.TrimSpace(w.python.failure)
	case WaitActors:
		return "cannot switch to it while it hosts actors; release them, or add workers"
	case WaitNoNanny:
		return "cannot switch to it because it has no nanny; restart it, add workers, or use a worker class that runs in its own process"
	}
	return fmt.Sprintf("keeps another one for at least %v while it is in use; add workers to run both at once", minBindingTime)
}

// checkEnvironments runs on each tick. It applies the timeouts of switches and refusals, and warns of long waits.
func (m *Machine) checkEnvironments() {
	ix := &m.placement.environments
	m.expireSwitches()
	if !ix.anySent() {
		return
	}

	m.expireRefusals()
	m.endHolderWaits()
	m.forgetEnvironments()
	ix.changed = true

	now := m.event.now
	waits := m.EnvironmentWaits()
	for id, e := range ix.byID {
		isWaiting := slices.ContainsFunc(waits, func(w EnvironmentWait) bool { return w.Environment == id })
		e.waitingSince = trueSince(isWaiting, e.waitingSince, now)
	}

	for _, wait := range waits {
		// Waiting for a busy worker is normal, so it is reported much later than an obstacle that needs the user.
		limit := blockedWarningTime
		if wait.Obstacle == WaitBusy || wait.Obstacle == WaitSwitching {
			limit = busyWarningTime
		}

		if e := ix.byID[wait.Environment]; now.Sub(e.waitingSince) >= limit && now.Sub(e.lastWarning) >= blockedWarningTime {
			e.lastWarning = now
			m.output.EnvironmentWaits = append(m.output.EnvironmentWaits, wait)
		}
	}
}

// countEnvironments returns the number of workers needed so that no environments have to share one: one for each that
// has ready tasks for which waiting is true, or that keeps one of the workers from switching.
func (s *scaling) countEnvironments(workers []*worker, waiting func(*restrictions) bool) int {
	if !s.placement.environments.anySent() {
		return 0
	}

	busy := map[string]bool{}
	for _, rs := range s.placement.restrictions {
		if rs.environment != nil && rs.queue.length+rs.unrunnable > 0 && !rs.support.rejected && waiting(rs) {
			busy[rs.environment.id] = true
		}
	}

	stuck := map[string]bool{}
	for _, w := range workers {
		binding := w.registration.Binding
		switch {
		case binding == "":
		case len(w.processing) > 0:
			busy[binding] = true
		case w.actors > 0 || w.registration.Nanny == "":
			stuck[binding] = true
		}
	}

	// An idle worker that cannot switch matters only while some other environment needs a worker.
	if len(busy) > 0 {
		maps.Copy(busy, stuck)
	}
	return len(busy)
}
