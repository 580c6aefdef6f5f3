package parent

import (
	"slices"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// A snapshot is the encoded form of a Python object while it is being sent. Peers that ask
// in the meantime get the same bytes, so the worker holds one copy however many there are.
type snapshot struct {
	value   *Value
	version uint64 // of the value when the snapshot was requested
	users   int    // guarded by programHost.snapshots

	// previous is the snapshot that was in use for an older version, until ready is closed.
	previous *snapshot

	ready   chan struct{} // closed once the fields below are set
	fetched Fetched
	free    func() // gives up the frames
}

// MarkUsed records that Python code may have modified the value.
func (v *Value) MarkUsed() { v.version.Add(1) }

// markingUsed wraps a function that reports results, so that a peer that learns that a task has
// finished also gets the changes that it made to its inputs.
func (c *Connection) markingUsed(report func([]programhost.Result)) func([]programhost.Result) {
	used := slices.Clone(c.used) // c.used may be cleared before the report
	return func(results []programhost.Result) {
		for _, v := range used {
			v.MarkUsed()
		}
		report(results)
	}
}

// Borrow is like Fetch, for a caller that only sends the values to a peer. It must then
// call release, after which nothing may use their frames.
func Borrow(vs []*Value, request *wire.GetData) (fetched []Fetched, release func()) {
	h := vs[0].programHost
	isElsewhere := func(v *Value) bool { return v.programHost != h }
	if !h.permanent || len(request.Serializers) > 0 || slices.ContainsFunc(vs, isElsewhere) {
		return borrowAlone(vs, request)
	}

	snapshots, started := h.useSnapshots(vs)
	h.takeSnapshots(started, request)

	fetched = make([]Fetched, len(vs))
	for i, s := range snapshots {
		<-s.ready // when the process has responded or exited
		fetched[i] = s.fetched
	}
	return fetched, func() { h.releaseSnapshots(snapshots...) }
}

func borrowAlone(vs []*Value, request *wire.GetData) (fetched []Fetched, release func()) {
	fetched = Fetch(vs, request)

	var frames [][]byte
	for i := range fetched {
		frames = append(frames, fetched[i].Value.Frames...)
	}
	return fetched, sharedmemory.Own(frames...)
}

// useSnapshots returns a current snapshot of each value, and those that the caller must
// take. All are claimed in one step, so a caller waits only for earlier callers.
func (h *programHost) useSnapshots(vs []*Value) (snapshots, started []*snapshot) {
	h.snapshots.Lock()
	defer h.snapshots.Unlock()

	ready := make(chan struct{})
	snapshots = make([]*snapshot, len(vs))
	for i, v := range vs {
		s := v.snapshot
		version := v.version.Load()
		if s == nil || (s.version != version && s.ready != ready) { // the same key may be listed twice
			if s != nil {
				s.users++
			}
			s = &snapshot{value: v, version: version, previous: s, ready: ready}
			v.snapshot = s
			started = append(started, s)
		}

		s.users++
		snapshots[i] = s
	}
	return snapshots, started
}

// takeSnapshots fetches the values of snapshots that were started together.
func (h *programHost) takeSnapshots(snapshots []*snapshot, request *wire.GetData) {
	if len(snapshots) == 0 {
		return
	}
	defer close(snapshots[0].ready)

	var missing []*snapshot
	var vs []*Value
	for _, s := range snapshots {
		if !h.reusePrevious(s) {
			missing = append(missing, s)
			vs = append(vs, s.value)
		}
	}

	for i, f := range Fetch(vs, request) {
		missing[i].fetched = f
		missing[i].free = sharedmemory.Own(f.Value.Frames...)
	}
}

// reusePrevious gives s the frames of its predecessor if they are large and still correct,
// as they are if the tasks in between only read the value.
func (h *programHost) reusePrevious(s *snapshot) bool {
	previous := s.previous
	if previous == nil {
		return false
	}
	s.previous = nil
	defer h.releaseSnapshots(previous)

	<-previous.ready
	data := previous.fetched.Value
	if data.Nbytes() < wire.MinShared || !s.value.compare(h.ctx, opEncodes, data) {
		return false
	}

	s.fetched = previous.fetched
	s.free = sharedmemory.Own(data.Frames...)
	return true
}

func (h *programHost) releaseSnapshots(snapshots ...*snapshot) {
	var unused []*snapshot

	h.snapshots.Lock()
	for _, s := range snapshots {
		s.users--
		if s.users > 0 {
			continue
		}

		unused = append(unused, s)
		if s.value.snapshot == s {
			s.value.snapshot = nil
		}
	}
	h.snapshots.Unlock()

	for _, s := range unused {
		s.free()
	}
}
