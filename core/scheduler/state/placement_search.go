package state

import (
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// This file finds suitable workers in a large cluster without visiting them all. A search picks the smallest set in
// placement_workersets.go that contains every match, and skips the members that lack room.

// workerQuery describes the workers that a search looks for.
type workerQuery struct {
	restrictions *restrictions   // restrictions of the tasks that need a worker
	level        loadLevel       // the lowest that is of use
	free         freeRequirement // how much of their resources must be unused
	onlySelects  bool            // only restrictions.selects must hold, not restrictions.allows
	namedOnly    bool            // names count even if they are only a preference
	unreserved   bool            // only workers that no task has reserved
	dedicated    bool            // only dedicated Python workers
	rotates      bool            // the next search begins elsewhere; only for choosing a worker, so that runs are reproducible
	limit        int             // of the workers to yield; 0 means all
}

// freeRequirement says how much of the resources that a task needs must be unused.
type freeRequirement uint8

const (
	inUseOrFree  freeRequirement = iota // the worker only needs to have them
	enoughToWait                        // the task may wait on the worker for them, as in hasResourcesLeft
	allFree                             // the task could start now, as in hasResourcesFree
)

// maxSearchedNames is the length above which a list of names costs more to look up than to check.
const maxSearchedNames = 100

// isSmall reports whether visiting all workers is cheaper than using the sets.
func (ix *workerIndex) isSmall() bool { return len(ix.list) <= maxComparedWorkers }

// search yields every worker that matches q, and possibly others, so the caller must check each. In
// a small cluster, it yields all workers in order. The caller must not change a worker and continue.
func (ix *workerIndex) search(q workerQuery) iter.Seq[*worker] {
	if ix.isSmall() {
		return slices.Values(ix.list)
	}

	return func(yield func(*worker) bool) {
		maxNames := maxSearchedNames
		if q.namedOnly {
			maxNames = math.MaxInt // the other workers may all be available
		}

		selectors := ix.narrowest(&q, maxNames)
		need := ix.needOf(&q, selectors[0])
		if q.rotates {
			ix.nextAvailable++
		}

		yielded := 0
		limited := func(w *worker) bool {
			yielded++
			return yield(w) && yielded != q.limit
		}

		for i := range selectors {
			set := ix.sets.bySelector[selectors[(ix.nextAvailable+i)%len(selectors)]]
			if set == nil {
				continue
			}

			cursor := set.cursor
			more := ix.searchSet(set, &need, limited)

			// A query that only inspects the cluster must not affect which worker is chosen next.
			if !q.rotates {
				set.cursor = cursor
			}
			if !more {
				return
			}
		}
	}
}

// selected yields every worker that rs selects, and possibly others.
func (ix *workerIndex) selected(rs *restrictions) iter.Seq[*worker] {
	return ix.search(workerQuery{restrictions: rs, onlySelects: true})
}

func anyOf(workers iter.Seq[*worker], matches func(*worker) bool) bool {
	for w := range workers {
		if matches(w) {
			return true
		}
	}
	return false
}

// narrowest returns the requirement of q that the fewest workers meet, as selectors of which a worker
// must have one. It passes over a list of more than maxNames names.
func (ix *workerIndex) narrowest(q *workerQuery, maxNames int) (best []selector) {
	fewest := math.MaxInt
	consider := func(selectors ...selector) {
		n := 0
		for _, s := range selectors {
			n += ix.count(s)
		}

		if n < fewest {
			fewest = n
			best = append(best[:0], selectors...)
		}
	}

	rs := q.restrictions
	if n := len(rs.workers); n > 0 && n <= maxNames && (q.namedOnly || !rs.loose) {
		names := make([]selector, 0, 2*n)
		for _, name := range rs.workers {
			names = append(names, selector{hasName, name}, selector{onHost, name})
		}

		consider(names...)
		if fewest <= maxComparedWorkers { // few enough to compare them all
			return best
		}
	}

	for _, s := range rs.resourceSelectors {
		consider(s)
	}
	if rs.isBatch() {
		consider(selector{inGroup, rs.group}, selector{kind: inEveryGroup})
	}

	if q.dedicated {
		consider(selector{kind: pythonDedicated})
	}

	if q.onlySelects {
		consider(selector{kind: anyWorker})
		return best
	}

	consider(selector{hasRuntime, rs.runtime})
	if rs.environment != nil {
		consider(selector{hasBinding, rs.environment.id}, selector{kind: hasBinding})
	}
	if rs.needsDedicated {
		consider(selector{kind: pythonNotOnDemand})
	}
	return best
}

// resourceSelectors returns a selector for each resource that only some workers may have, in a fixed order.
func resourceSelectors(resources wire.Resources) (all []selector) {
	for name := range resources {
		if name != wire.MemoryResource && name != wire.ThreadsResource {
			all = append(all, selector{hasResource, name})
		}
	}

	slices.SortFunc(all, func(a, b selector) int { return strings.Compare(a.value, b.value) })
	return all
}

// workerChanges records the workers that may have gained room for a task.
type workerChanges struct {
	sinceDispatch []*worker   // each once; cleared by endDispatch
	recent        [32]*worker // a ring of the latest changes, with repetitions
	count         uint64      // of the entries ever added to recent
}

// markChanged must be called whenever the load or the status of w changes.
func (ix *workerIndex) markChanged(w *worker) {
	if !w.index.stale {
		w.index.stale = true
		ix.sets.stale = append(ix.sets.stale, w)
	}

	c := &ix.changes
	if !w.index.changed {
		w.index.changed = true
		c.sinceDispatch = append(c.sinceDispatch, w)
	}

	c.recent[c.count%uint64(len(c.recent))] = w
	c.count++
}

// endDispatch forgets the changes that a dispatch has seen.
func (c *workerChanges) endDispatch() {
	for i, w := range c.sinceDispatch {
		w.index.changed = false
		c.sinceDispatch[i] = nil
	}
	c.sinceDispatch = c.sinceDispatch[:0]
}

// failedSearch records that no worker had room for a task. Until something other than a worker's
// load changes, only the workers that have changed since can have room for a similar one. This
// covers what the sets cannot express, such as two resources that are free on different workers.
type failedSearch struct {
	conditions searchConditions // conditions under which the search failed
	changes    uint64           // workerChanges.count at the time
}

// searchConditions holds everything but the restrictions and the worker that hasRoom depends on.
type searchConditions struct {
	evaluation        uint64  // evaluationSchedule.count plus 1
	prefix            *prefix // nil unless the task can be pipelined
	priority          float64 // negated user priority
	nested            bool    // a task submitted it, so a cordoned worker may accept it
	otherLanesWaiting bool
}

func (c *workerChoice) conditions() searchConditions {
	t := c.task
	conditions := searchConditions{
		evaluation:        c.evaluations.count + 1, // never equal to the zero value
		priority:          t.priority[0],
		nested:            t.isNested(),
		otherLanesWaiting: c.otherLanesWaiting(t),
	}

	if c.pipelined {
		conditions.prefix = t.prefix
	}
	return conditions
}

// considerChanged compares the workers in an availability list that have changed since a similar
// search failed. It reports false if there was none, or if they are no longer known.
func (c *workerChoice) considerChanged(list int8) bool {
	failed := &c.task.restrictions.failedSearch
	changes := &c.workers.changes
	size := uint64(len(changes.recent))
	if changes.count-failed.changes > size || failed.conditions != c.conditions() {
		return false
	}

	for i := failed.changes; i < changes.count; i++ {
		if w := changes.recent[i%size]; w.availability.list == list {
			c.consider(w)
		}
	}
	return true
}

// considerMatching compares up to n of the workers in an availability list that have room for the task.
func (c *workerChoice) considerMatching(list int8, n int) {
	rs := c.task.restrictions
	q := workerQuery{restrictions: rs, level: listLevel(list), free: allFree, namedOnly: c.namedOnly}
	if list == withPipelineRoom { // the sets do not know what fits in a pipeline, and these workers have work
		q.limit = maxComparedWorkers
		c.considerLastFreed()
	}

	c.considerUpTo(n, q)

	// No worker has the resources free, so settle for one on which the task may wait for them.
	if !c.found && !rs.weighted && len(rs.resourceSelectors) > 0 {
		q.free = enoughToWait
		c.considerUpTo(n, q)
	}
}

// considerReserved compares some of the reserved workers, which the sets do not count as available.
func (c *workerChoice) considerReserved() {
	rs := c.task.restrictions
	if rs.reserved != nil && rs.reserved.availability.list >= 0 {
		c.consider(rs.reserved)
	}
	c.considerLastFreed()

	c.considerUpTo(1, workerQuery{
		restrictions: rs,
		level:        levelReserved,
		free:         enoughToWait,
		namedOnly:    c.namedOnly,
		limit:        maxComparedIdle,
	})
}

func (c *workerChoice) considerLastFreed() {
	if w := c.lastFreed; w != nil && w.availability.list >= 0 {
		c.consider(w)
	}
}

// considerForActor compares workers until it finds one with as few actors as any had last time. A sample
// would put two actors on one worker while others have none.
func (c *workerChoice) considerForActor(list int8) {
	rs := c.task.restrictions
	q := workerQuery{restrictions: rs, level: listLevel(list), free: enoughToWait, namedOnly: c.namedOnly, rotates: true}

	copied := *c // the iterator would move a captured c to the heap
	for w := range c.workers.search(q) {
		if copied.consider(w) && !copied.cost.waitsForResources && w.actors <= rs.fewestActors {
			break
		}
	}

	*c = copied
	if c.found {
		rs.fewestActors = c.best.actors
	}
}

// considerUpTo compares the workers that match q until n of them were eligible.
func (c *workerChoice) considerUpTo(n int, q workerQuery) {
	q.rotates = true

	// The iterator would move a captured c to the heap for every placement.
	copied := *c
	for w := range c.workers.search(q) {
		if copied.consider(w) {
			n--
		}
		if n == 0 {
			break
		}
	}
	*c = copied
}
