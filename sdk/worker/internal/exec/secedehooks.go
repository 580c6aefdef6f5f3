package exec

import (
	"slices"
	"sync"

	"github.com/gdask/gdask/sdk/task"
)

// SecedeHooks tell a worker class when the task that it is running gives up its slot, and
// when the task has one again. Calls alternate, starting with Seceded.
type SecedeHooks struct {
	Seceded  func()
	Rejoined func() error

	mu      sync.Mutex // held during a call
	away    bool
	removed bool
}

// AddSecedeHooks installs h until remove is called, which waits for a call in progress.
// Hooks nest, as the classes that add them do.
func (r *Run) AddSecedeHooks(h *SecedeHooks) (remove func()) {
	outer := r.secedeHooks.Load()
	all := []*SecedeHooks{h}
	if outer != nil {
		all = slices.Concat(*outer, all)
	}
	r.secedeHooks.Store(&all)

	return func() {
		r.secedeHooks.Store(outer)

		h.mu.Lock()
		defer h.mu.Unlock()
		h.removed = true
	}
}

// HasSecedeHooks reports whether any hooks are installed.
func (r *Run) HasSecedeHooks() bool { return r.secedeHooks.Load() != nil }

// NotifySeceded calls the Seceded hooks, innermost first.
func (r *Run) NotifySeceded() {
	if all := r.secedeHooks.Load(); all != nil {
		for _, h := range slices.Backward(*all) {
			h.secede()
		}
	}
}

// NotifyRejoined calls the Rejoined hooks, outermost first, until one fails.
func (r *Run) NotifyRejoined() error {
	all := r.secedeHooks.Load()
	if all == nil {
		return nil
	}

	for _, h := range *all {
		if err := h.rejoin(); err != nil {
			return err
		}
	}
	return nil
}

func (h *SecedeHooks) secede() {
	h.mu.Lock()
	defer h.mu.Unlock()

	if !h.away && !h.removed {
		h.away = true
		h.Seceded()
	}
}

func (h *SecedeHooks) rejoin() (err error) {
	defer func() { // the task is waiting, possibly in another process
		if p := recover(); p != nil {
			err = task.NewPanicError(p)
		}
	}()

	h.mu.Lock()
	defer h.mu.Unlock()

	if !h.away || h.removed {
		return nil
	}

	err = h.Rejoined()
	h.away = err != nil
	return err
}
