//go:build amd64 || arm64

package sharedmemory

import "runtime"

// Own makes the caller an owner of the shared memory that contains frames, and returns a
// function that gives it up. Memory is freed as soon as its last owner gives it up, without
// waiting for a garbage collection. Frames in ordinary memory are ignored.
//
// Only owners may use the memory, and only until they call free, which they may do once.
// An owner that passes a frame to other code must not call free, which leaves the memory
// to the garbage collector. Other processes are unaffected, since they map it themselves.
func Own(frames ...[]byte) (free func()) {
	type owned struct {
		segment *segment
		pages   []byte // keeps the finalizer from running
	}

	var all []owned
	p := &process
	for _, f := range frames {
		if len(f) < smallest {
			continue
		}

		p.mu.Lock()
		if s := p.findShared(addressOf(f)); s != nil {
			s.owners.Add(1)
			all = append(all, owned{segment: s, pages: s.pagesAround(f)})
		}
		p.mu.Unlock()
	}

	return func() {
		for _, o := range all {
			if o.segment.owners.Add(-1) == 0 {
				runtime.SetFinalizer(&o.pages[0], nil)
				p.reclaim(o.segment, o.pages, true)
			}
		}
		all = nil
	}
}
