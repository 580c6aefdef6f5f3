package engine

import (
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/internal/spill"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// minCheckedBytes is the size from which a response has a checksum, which costs an additional message.
const minCheckedBytes = 256 << 10

// storedValue is a value that is about to be sent.
type storedValue struct {
	key    wire.Key
	data   any
	hosted *parent.Value // nil unless the value is in a program host
}

// replyBuffers holds the functions that free the memory of a reply after it has been sent.
type replyBuffers []func()

func (b *replyBuffers) release() {
	for _, release := range *b {
		release()
	}
}

// getData handles get_data. It returns the requested values that the worker holds, and
// their total size. The reply is valid until buffers is released.
func (w *Worker) getData(c *wire.Conn, m *wire.GetData, buffers *replyBuffers) (reply any, nbytes int64) {
	var found []storedValue
	w.inbox.Do(func(s *taskState) {
		found, nbytes = retainValues(s.machine, w.servedKeys(s.machine, m))
		if len(found) < len(m.Keys) && w.session.schedulerClaimsValues.Load() {
			w.apply(s, state.NotHeld(m.Keys))
		}
	})
	defer releaseValues(found)

	// The result has one entry for each hosted value in found, in the same order.
	hosted := fetchHosted(found, c, m, buffers)

	out := &wire.GetDataReply{Status: "OK", Data: make(wire.DataMap, 0, len(found))}
	for _, v := range found {
		var o wire.Opaque
		var ok bool
		var err error
		if v.hosted != nil {
			o, ok, err = w.fetchedForPeer(v, &hosted[0])
			hosted = hosted[1:]
		} else {
			o, ok, err = w.encodeForPeer(v, c, buffers)
		}
		if err != nil {
			return wire.FailureOf(fmt.Errorf("worker %s: result of %s: %w", w.address, v.key, err)), 0
		}
		if ok {
			out.Data = append(out.Data, wire.DataItem{Key: v.key, Value: o})
		}
	}

	out.Checksum = m.Checksum && nbytes >= minCheckedBytes
	return out, nbytes
}

// servedKeys returns the requested keys, except those whose values here may belong to another generation.
func (w *Worker) servedKeys(m *state.Machine, request *wire.GetData) []wire.Key {
	if request.Who == w.address { // a task reads its own worker's data, without the scheduler's directions
		return request.Keys
	}

	keys := make([]wire.Key, 0, len(request.Keys))
	for i, k := range request.Keys {
		if m.MayServe(k, wire.GenerationAt(request.Generations, i)) {
			keys = append(keys, k)
		}
	}
	return keys
}

// retainValues looks up the values for keys. Those on disk or in program hosts are
// retained until releaseValues is called.
func retainValues(m *state.Machine, keys []wire.Key) (found []storedValue, nbytes int64) {
	found = make([]storedValue, 0, len(keys))

	for _, k := range keys {
		t := m.Task(k)
		if t == nil || !t.HoldsValue() {
			continue
		}
		if t.State == state.Memory {
			m.MarkUsed(t)
		}

		data, size := t.HeldValue()
		nbytes += size

		// The reply is encoded outside the inbox. If the scheduler freed the key in between, the file or hosted value
		// would be gone.
		if v, ok := data.(values.Retained); ok {
			v.Retain()
		}
		found = append(found, storedValue{key: k, data: data, hosted: hostedValueOf(data)})
	}

	return found, nbytes
}

// releaseValues undoes retainValues.
func releaseValues(found []storedValue) {
	for _, v := range found {
		if v, ok := v.data.(values.Retained); ok {
			v.Release()
		}
	}
}

// hostedValueOf returns the value in a program host that a stored value is or refers to, or
// nil. It is valid while the caller has retained the stored value.
func hostedValueOf(data any) *parent.Value {
	if indirect, ok := data.(interface{ Object() values.Object }); ok {
		data = indirect.Object()
	}
	v, _ := data.(*parent.Value)
	return v
}

// fetchHosted fetches all values held by program hosts in one batch, for sending on c.
func fetchHosted(found []storedValue, c *wire.Conn, request *wire.GetData, buffers *replyBuffers) []parent.Fetched {
	var hosted []*parent.Value
	for i := range found {
		if found[i].hosted != nil {
			hosted = append(hosted, found[i].hosted)
		}
	}

	if len(hosted) == 0 {
		return nil
	}
	if c.ByReference() { // the peer keeps the memory
		return parent.Fetch(hosted, request)
	}

	fetched, release := parent.Borrow(hosted, request)
	*buffers = append(*buffers, release)
	return fetched
}

// fetchedForPeer returns a value fetched from a program host. If the value was lost with
// its program host, ok is false and the peer tries other workers.
func (w *Worker) fetchedForPeer(v storedValue, f *parent.Fetched) (o wire.Opaque, ok bool, err error) {
	if hosted, ok := v.data.(values.Hosted); ok && f.Err != nil && hosted.Lost() != nil {
		w.post([]state.Lost{{Key: v.key, From: v.data}})
		return o, false, nil //nolint:nilerr // reported through ok
	}
	return f.Value, true, f.Err
}

// encodeForPeer encodes v for sending on c. If its spill file is unreadable, ok is false
// and the peer tries other workers.
func (w *Worker) encodeForPeer(v storedValue, c *wire.Conn, buffers *replyBuffers) (o wire.Opaque, ok bool, err error) {
	if movable, ok := v.data.(*values.Movable); ok && c.SharesMemory() && !c.ByReference() {
		if o, release, err := movable.Original(); err == nil { // otherwise it has just moved
			*buffers = append(*buffers, release)
			return o, true, nil
		}
	}

	spilled, onDisk := v.data.(*spill.Value)
	lender, lends := v.data.(values.Lender)
	switch {
	case lends && !c.ByReference(): // includes spilled values
		var release func()
		o, release, err = lender.Lend()
		if err == nil {
			*buffers = append(*buffers, release)
		}
	case !onDisk && isPlainBytes(v.data):
		return wire.Opaque{Ref: v.data}, true, nil
	case !onDisk && c.SharesMemory():
		o, err = values.EncodeShared(v.data)
		return o, true, err
	case !onDisk && c.ByReference():
		o, err = values.EncodeByReference(v.data)
		return o, true, err
	case !onDisk:
		o, err = values.Encode(v.data)
		return o, true, err
	default:
		var loaded any
		loaded, err = spilled.Load()
		if err == nil {
			o, err = values.EncodeByReference(loaded)
		}
	}

	// A lack of shared memory says nothing about the file, so the value is not reported as lost.
	_, noRoom := errors.AsType[*sharedmemory.NoRoomError](err)
	if err != nil && onDisk && !noRoom {
		w.post([]state.Lost{spilled.Lost(v.key, err)})
		return o, false, nil
	}

	return o, true, err
}

// isPlainBytes reports whether v is a byte slice that can be sent without first encoding
// a copy. Large slices are excluded because they are sent as frames.
func isPlainBytes(v any) bool {
	b, ok := v.([]byte)
	return ok && b != nil && len(b) < task.FrameSize
}
