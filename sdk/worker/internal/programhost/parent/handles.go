package parent

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

const (
	// releaseDelay is how long an unused handle may wait to be released along with the
	// next batch of runs.
	releaseDelay = 5 * time.Millisecond

	// minCachedInputSize is the minimum size in bytes of inputs that a program host caches for
	// later runs.
	minCachedInputSize = 4 << 10

	// inputTTL is how long a program host caches an unused input.
	inputTTL = 10 * time.Second

	// sharedInputTTL is the equivalent for inputs in shared memory. It is short because
	// such inputs can be resent without copying, and their owner cannot reuse the memory
	// while they are cached.
	sharedInputTTL = time.Second
)

// handles tracks the values that a program host holds for the worker.
type handles struct {
	programHost *programHost
	results     atomic.Int64 // number of results held by the program host

	mu       sync.Mutex // guards the fields below
	released []uint64   // released handles not yet sent to the program host
	timer    *time.Timer
	inputs   map[values.Convertible]*cachedInput
	moved    map[uint64]Move // moved values with large frames, by handle; see opCopied
}

// A cachedInput is an input that is sent to a program host once and then referred to by handle.
type cachedInput struct {
	value    values.Convertible
	handle   uint64
	received bool        // the program host has received it
	sender   *Connection // the only connection that may use the handle until it is received
	users    int         // number of prepared or running runs that need it
	lastUse  time.Time
	ttl      time.Duration // how long to cache it after its last use
}

func (hs *handles) init(h *programHost) {
	hs.programHost = h
	hs.inputs = make(map[values.Convertible]*cachedInput)
	hs.moved = make(map[uint64]Move)
	hs.timer = time.AfterFunc(time.Hour, hs.sendReleased)
	hs.timer.Stop()
}

// Input prepares an input for this connection's next runs. Values that the program host
// produced or already received are referred to by handle. The error is a *[ExitError] if
// the value was lost with another program host.
func (c *Connection) Input(key wire.Key, value any) (programhost.Input, error) {
	in := programhost.Input{Key: key}
	switch v := value.(type) {
	case *values.Movable:
		current := v.Current()
		c.lent = append(c.lent, current.Release)
		return c.Input(key, current)

	case *Value:
		if v.programHost == c.programHost {
			if c.programHost.permanent {
				c.used = append(c.used, v)
			}
			in.Handle = v.handle
			return in, nil
		}
		o, err := v.Encode()
		in.Value = o
		return in, err

	case *values.Encoded:
		o, _ := v.Encode() // never fails
		in.Handle = c.cacheInput(v, o)
		if in.Handle != 0 {
			return in, nil
		}

	case *values.Mapped:
		o, err := c.encode(v)
		if err != nil {
			return in, err
		}

		v.CachedIn(&c.programHost.handles)
		in.Handle = c.cacheInput(v, o)
		if in.Handle == 0 {
			in.Value = o
		}
		return in, nil
	}

	var err error
	in.Value, err = c.encode(value)
	return in, err
}

// encode encodes a value for the program host. A large value is copied into shared memory
// once, for use by all program hosts and peers.
func (c *Connection) encode(value any) (wire.Opaque, error) {
	if m, ok := value.(*values.Mapped); ok {
		lend := m.Lend
		if c.conn.SharesMemory() {
			lend = m.LendShared
		}

		o, release, err := lend()
		if err == nil {
			c.lent = append(c.lent, release)
		}
		return o, err
	}

	if c.conn.SharesMemory() {
		return values.EncodeShared(value)
	}
	return values.Encode(value)
}

// cacheInput returns the handle for an input whose encoded form is o, or 0 if it must be
// sent inline with the run.
func (c *Connection) cacheInput(v values.Convertible, o wire.Opaque) uint64 {
	hs := &c.programHost.handles

	hs.mu.Lock()
	defer hs.mu.Unlock()

	in := hs.inputs[v]
	switch {
	case in == nil:
		if o.Nbytes() < minCachedInputSize {
			return 0
		}

		in = &cachedInput{value: v, handle: c.NewID(), sender: c, ttl: inputTTL}
		if c.conn.SharesMemory() && o.Nbytes() >= wire.MinShared && len(o.Raw) < minCachedInputSize {
			in.ttl = sharedInputTTL
		}

		hs.inputs[v] = in
		c.unsent = append(c.unsent, in)
	case !in.received && in.sender != c:
		return 0
	}

	in.users++
	c.inputs = append(c.inputs, in)
	return in.handle
}

// attachInputs attaches each unsent input value to the first run that needs it.
func (c *Connection) attachInputs(runs []programhost.Run) {
	for i := range runs {
		for j := range runs[i].Inputs {
			if len(c.unsent) == 0 {
				return
			}

			in := &runs[i].Inputs[j]
			index := slices.IndexFunc(c.unsent, func(k *cachedInput) bool { return k.handle == in.Handle })
			if index >= 0 {
				in.Value, _ = c.encode(c.unsent[index].value) // Input verified that it encodes
				c.unsent = slices.Delete(c.unsent, index, index+1)
			}
		}
	}
}

// inputsReceived records that the program host received the inputs in the last message.
func (c *Connection) inputsReceived() {
	if len(c.inputs) == 0 {
		return
	}

	hs := &c.programHost.handles

	hs.mu.Lock()
	defer hs.mu.Unlock()

	for _, in := range c.inputs {
		if !slices.Contains(c.unsent, in) {
			in.received = true
			in.sender = nil
		}
	}
}

// dropInputs releases this connection's references to inputs.
func (c *Connection) dropInputs() {
	c.dropCachedInputs()
	for _, release := range c.lent {
		release()
	}
	clear(c.lent)
	c.lent = c.lent[:0]

	clear(c.used)
	c.used = c.used[:0]
}

func (c *Connection) dropCachedInputs() {
	if len(c.inputs) == 0 {
		return
	}

	hs := &c.programHost.handles

	hs.mu.Lock()
	defer hs.mu.Unlock()

	now := time.Now()
	for _, in := range c.inputs {
		in.users--
		in.lastUse = now
		if !in.received { // the runs were never sent
			delete(hs.inputs, in.value)
		}
	}

	clear(c.inputs)
	clear(c.unsent)
	c.inputs = c.inputs[:0]
	c.unsent = c.unsent[:0]
}

// Forget implements [values.Cache].
func (hs *handles) Forget(v *values.Mapped) {
	hs.mu.Lock()
	defer hs.mu.Unlock()

	if in := hs.inputs[v]; in != nil {
		delete(hs.inputs, v)
		hs.releaseLocked(in.handle)
	}
}

// expireInputs releases inputs that have been unused for their ttl.
func (hs *handles) expireInputs(now time.Time) {
	hs.mu.Lock()
	defer hs.mu.Unlock()

	for v, in := range hs.inputs {
		if in.users == 0 && now.Sub(in.lastUse) >= in.ttl {
			delete(hs.inputs, v)
			hs.releaseLocked(in.handle)
		}
	}
}

// ReleaseUnusedInputs drops the inputs cached by program hosts and by this process, so
// that a subsequent garbage collection can free their memory.
func (p *Programs) ReleaseUnusedInputs() {
	for _, h := range p.programHosts("") {
		h.handles.expireInputs(time.Now().Add(inputTTL))
	}
	p.SendReleases()
}

// SendReleases tells the program hosts about released values now, instead of after releaseDelay.
func (p *Programs) SendReleases() {
	for _, h := range p.programHosts("") {
		h.handles.sendReleased()
	}
}

// release queues a handle to be released with the next runs, or after releaseDelay.
func (hs *handles) release(handle uint64) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.releaseLocked(handle)
}

func (hs *handles) releaseLocked(handle uint64) {
	if len(hs.released) == 0 {
		hs.timer.Reset(releaseDelay)
	}
	hs.released = append(hs.released, handle)
	delete(hs.moved, handle)
}

// takeReleased returns the handles to release and keeps free as the new buffer.
func (hs *handles) takeReleased(free []uint64) []uint64 {
	hs.mu.Lock()
	defer hs.mu.Unlock()

	if len(hs.released) == 0 {
		return free[:0]
	}

	released := hs.released
	hs.released = free[:0]
	return released
}

func (hs *handles) sendReleased() {
	if released := hs.takeReleased(nil); len(released) > 0 {
		hs.programHost.control.enqueue(func(m *programhost.ToHost) { m.Release = append(m.Release, released...) })
	}
}
