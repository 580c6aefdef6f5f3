package state

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// workerSets groups the workers by each property that restrictions can ask for. A change to a worker
// only marks it, and the sets catch up before the next search, so a small cluster pays nothing for them.
type workerSets struct {
	bySelector map[selector]*workerSet // a set exists while it has members
	hosts      int                     // number of sets of the kind onHost
	stale      []*worker               // workers that markChanged has marked since the last refreshSets
	start      time.Time               // origin of dimDeadline
}

// selector names a property of workers.
type selector struct {
	kind  selectorKind
	value string
}

type selectorKind uint8

const (
	anyWorker selectorKind = iota
	hasName                // or address
	onHost
	hasResource
	hasRuntime
	hasBinding
	inGroup
	inEveryGroup
	pythonOnDemand
	pythonNotOnDemand
	pythonDedicated
)

// workerNames holds the workers that have a property, in no particular order.
type workerSet struct {
	selector               // the property that its workers have
	members  []*membership // a member's position is also its leaf in the trees
	cursor   int           // where the next search begins, which spreads tasks over the members
	inputs   heldInputs    // of a host

	// trees holds the members' vectors by load level and position. In a single tree, an idle worker and a busy one with
	// free memory would look like a match. It is nil until the set is large and is searched.
	trees []resourceTree
}

// membership is a worker's entry in one of its sets.
type membership struct {
	worker   *worker
	set      *workerSet
	position int       // in set.members
	level    loadLevel // of the tree that it is in
}

// indexEntry is a worker's part of the workerSets.
type indexEntry struct {
	memberships   []membership // one for each of its selectors; nil until refreshSets adds it
	host          *workerSet   // nil unless the worker is connected
	stale         bool         // it is listed in workerSets.stale
	newProperties bool         // its memberships are out of date
	changed       bool         // it is listed in workerChanges.sinceDispatch
}

// names returns what tasks may call w, apart from its host.
func (w *worker) names() []string {
	return slices.AppendSeq([]string{w.address, w.hostPort, w.registration.Name}, maps.Keys(w.python.formerNames))
}

// selectors returns all of w's properties.
func (w *worker) selectors() []selector {
	r := &w.registration
	all := []selector{{kind: anyWorker}, {onHost, r.Host}, {hasBinding, r.Binding}, {inGroup, w.group}}

	add := func(kind selectorKind, values []string) {
		slices.Sort(values)
		for _, value := range slices.Compact(values) {
			all = append(all, selector{kind, value})
		}
	}

	add(hasName, w.names())
	add(hasResource, slices.Collect(maps.Keys(r.Resources)))
	add(hasRuntime, slices.Clone(r.Runtimes))

	if w.servesAllGroups {
		all = append(all, selector{kind: inEveryGroup})
	}
	if w.isDedicatedToPython() {
		all = append(all, selector{kind: pythonDedicated})
	}

	if r.PythonStart == wire.PythonOnDemand {
		return append(all, selector{kind: pythonOnDemand})
	}
	return append(all, selector{kind: pythonNotOnDemand})
}

// propertiesChanged must be called when a connected worker gains or loses a selector.
func (ix *workerIndex) propertiesChanged(w *worker) {
	w.index.newProperties = true
	ix.markChanged(w)
}

// refreshSets brings the sets up to date.
func (ix *workerIndex) refreshSets() {
	for _, w := range ix.sets.stale {
		connected := ix.byAddress[w.address] == w
		if !connected || w.index.newProperties {
			ix.leaveSets(w)
		}
		if connected && w.index.memberships == nil {
			ix.joinSets(w)
		}

		for i := range w.index.memberships {
			ix.updateLeaf(&w.index.memberships[i])
		}
		w.index.stale = false
		w.index.newProperties = false
	}

	clear(ix.sets.stale)
	ix.sets.stale = ix.sets.stale[:0]
}

// updateLeaf stores a member's current vector in the tree of its load level, if the set has trees.
func (ix *workerIndex) updateLeaf(m *membership) {
	if m.set.trees == nil {
		return
	}

	if level := m.worker.loadLevel(); level != m.level {
		m.clearLeaf()
		m.level = level
	}

	tree := &m.set.trees[m.level]
	if *tree == nil {
		*tree = make(resourceTree, 2<<bits.Len(uint(len(m.set.members))))
	}
	tree.set(m.position, ix.offeredBy(m.worker, m.set.selector))
}

func (m *membership) clearLeaf() {
	if m.set.trees != nil && m.set.trees[m.level] != nil {
		m.set.trees[m.level].set(m.position, resourceVector{})
	}
}

// joinSets adds w to the set of each of its properties.
func (ix *workerIndex) joinSets(w *worker) {
	ix.sets.start = cmp.Or(ix.sets.start, w.registeredAt)
	selectors := w.selectors()
	w.index.memberships = make([]membership, len(selectors))

	for i, s := range selectors {
		set := ix.sets.bySelector[s]
		if set == nil {
			set = &workerSet{selector: s}
			ix.sets.bySelector[s] = set
		}

		w.index.memberships[i] = membership{worker: w, set: set, position: len(set.members)}
		set.members = append(set.members, &w.index.memberships[i])

		// The set has outgrown its trees. The next search builds larger ones.
		if slices.ContainsFunc(set.trees, func(t resourceTree) bool { return t != nil && t.leaves() < len(set.members) }) {
			set.trees = nil
		}

		if s.kind == onHost {
			w.index.host = set
			if len(set.members) == 1 {
				ix.sets.hosts++
			}
		}
	}
}

// leaveSets removes w from all of its sets. In each, the last member takes its position.
func (ix *workerIndex) leaveSets(w *worker) {
	for i := range w.index.memberships {
		m := &w.index.memberships[i]
		set := m.set
		end := len(set.members) - 1

		last := set.members[end]
		m.clearLeaf()
		last.clearLeaf()

		last.position = m.position
		set.members[m.position] = last
		set.members[end] = nil
		set.members = set.members[:end]
		if last != m {
			ix.updateLeaf(last)
		}

		if end == 0 {
			delete(ix.sets.bySelector, set.selector)
			if set.kind == onHost {
				ix.sets.hosts--
			}
		}
	}

	w.index.memberships = nil
	w.index.host = nil
}

// count returns the number of workers with a property.
func (ix *workerIndex) count(s selector) int {
	ix.refreshSets()
	if set := ix.sets.bySelector[s]; set != nil {
		return len(set.members)
	}
	return 0
}

// searchSet yields the members whose vector covers need, in a large set by descending load level. It reports whether
// the caller wants more.
func (ix *workerIndex) searchSet(set *workerSet, need *resourceVector, yield func(*worker) bool) bool {
	if len(set.members) <= maxComparedWorkers {
		set.cursor++
		for i := range set.members {
			w := set.members[(set.cursor+i)%len(set.members)].worker
			has := ix.offeredBy(w, set.selector)
			if has.covers(need) && !yield(w) {
				return false
			}
		}
		return true
	}

	if set.trees == nil {
		set.trees = make([]resourceTree, levelIdleThread+1)
		for _, m := range set.members {
			ix.updateLeaf(m)
		}
	}

	for _, tree := range slices.Backward(set.trees) {
		if tree != nil && tree[1].covers(need) && !set.searchTree(tree, need, yield) {
			return false
		}
	}
	return true
}

// searchTree is searchSet for one load level. It starts at the cursor and wraps around.
func (set *workerSet) searchTree(tree resourceTree, need *resourceVector, yield func(*worker) bool) bool {
	start := set.cursor
	for _, span := range [...][2]int{{start, len(set.members)}, {0, start}} {
		for i := tree.next(span[0], need); i >= 0 && i < span[1]; i = tree.next(i+1, need) {
			set.cursor = i + 1
			if !yield(set.members[i].worker) {
				return false
			}
		}
	}
	return true
}

// checkSets verifies that no change to a worker has gone unreported.
func (ix *workerIndex) checkSets(report reportFunc) {
	for _, w := range ix.list {
		if w.index.memberships == nil || w.index.newProperties {
			if !w.index.stale {
				report("not in any set: "+w.address, "")
			}
			continue
		}

		for _, s := range w.selectors() {
			if !slices.ContainsFunc(w.index.memberships, func(m membership) bool { return m.set.selector == s }) {
				report("missing from a set: "+w.address, "")
			}
		}

		for _, m := range w.index.memberships {
			if m.set.members[m.position].worker != w || ix.sets.bySelector[m.set.selector] != m.set {
				report("incorrect set index for "+w.address, "")
			}
			if m.set.trees == nil || w.index.stale {
				continue
			}

			tree := m.set.trees[w.loadLevel()]
			if tree == nil || tree[tree.leaves()+m.position] != ix.offeredBy(w, m.set.selector) {
				report("outdated supply of "+w.address, "")
			}
		}
	}
}
