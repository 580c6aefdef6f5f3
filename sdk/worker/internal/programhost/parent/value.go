package parent

import (
	"errors"
	"fmt"
	"reflect"
	"sync/atomic"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// A Value refers to a value held by a program host. It is reference counted, and the
// program host frees it after the last Release.
type Value struct {
	Type   string // type name, for display
	Nbytes int64  // in-memory size

	programHost *programHost
	handle      uint64
	copy        []byte // encoded value, if it was sent inline with the result; has no frames
	users       atomic.Int32

	version  atomic.Uint64 // changes whenever Python code may have modified the value
	snapshot *snapshot     // encoded form that is being sent to peers, or nil
}

// Stored returns what the worker stores for a successful result: either a small value
// itself, or a *[Value] whose only reference belongs to the caller. It must be called for
// every result with Kept set, or the value leaks in the program host.
func (c *Connection) Stored(r *programhost.Result) any {
	if !r.Kept {
		return plainValue(r)
	}

	v := c.programHost.newValue(r.Run, r.Type, r.Nbytes)
	if len(r.Value.Frames) == 0 {
		v.copy = r.Value.Raw
	}
	return v
}

// Adopt returns a Value for a handle that the program's only host created itself. The
// caller holds the only reference.
func (p *Programs) Adopt(program string, handle uint64, typ string, nbytes int64) (*Value, error) {
	programHosts := p.programHosts(program)
	if len(programHosts) != 1 {
		return nil, ErrClosed
	}
	return programHosts[0].newValue(handle, typ, nbytes), nil
}

// newValue returns a Value for handle with a reference count of one.
func (h *programHost) newValue(handle uint64, typ string, nbytes int64) *Value {
	v := &Value{Type: typ, Nbytes: nbytes, programHost: h, handle: handle}
	v.users.Store(1)
	h.handles.results.Add(1)
	return v
}

// plainValue decodes values of simple types and leaves all others encoded.
func plainValue(r *programhost.Result) any {
	if len(r.Value.Frames) > 0 {
		return values.NewEncoded(r.Value)
	}

	raw := r.Value.Raw
	var v any
	var err error
	switch r.Type {
	case "nil":
		return nil
	case "int":
		v, _, err = msgp.ReadIntBytes(raw)
	case "float64":
		v, _, err = msgp.ReadFloat64Bytes(raw)
	case "bool":
		v, _, err = msgp.ReadBoolBytes(raw)
	case "string":
		v, _, err = msgp.ReadStringBytes(raw)
	default:
		return values.NewEncoded(r.Value)
	}

	if err != nil {
		return values.NewEncoded(r.Value)
	}
	return v
}

// Program returns the ID of the program that holds the value.
func (v *Value) Program() string { return v.programHost.program.id }

// Retain increments the reference count.
func (v *Value) Retain() { v.users.Add(1) }

// Release decrements the reference count. When it reaches zero, the program host frees
// the value.
func (v *Value) Release() {
	if v.users.Add(-1) == 0 {
		v.programHost.handles.results.Add(-1)
		v.programHost.handles.release(v.handle)
	}
}

// Lost returns the reason the value was lost, or nil if its program host still holds it.
func (v *Value) Lost() error {
	select {
	case <-v.programHost.gone:
		return v.programHost.exit
	default:
		return nil
	}
}

// Encode returns the encoded value, fetching it if necessary. The error is a *[ExitError]
// if the value was lost with its program host.
func (v *Value) Encode() (wire.Opaque, error) {
	f := Fetch([]*Value{v}, nil)[0]
	return f.Value, f.Err
}

// EncodeExact is like Encode but fails if the value would not survive a round trip.
func (v *Value) EncodeExact() (wire.Opaque, error) {
	f := v.programHost.fetch([]*Value{v}, programhost.ToHost{Exact: true})[0]
	return f.Value, f.Err
}

// Lend implements [values.Lender].
func (v *Value) Lend() (data wire.Opaque, release func(), err error) {
	data, err = v.EncodeExact()
	return data, sharedmemory.Own(data.Frames...), err
}

// As fetches the value and decodes it into type t.
func (v *Value) As(t reflect.Type) (any, error) {
	o, err := v.Encode()
	if err != nil {
		return nil, err
	}
	return task.DecodeValue(o, t)
}

// Fetched is the result of fetching one value.
type Fetched struct {
	Value wire.Opaque
	Err   error // *[ExitError] if the value was lost with its program host
}

// maxFetch is the maximum total size in bytes of the values requested in one message.
const maxFetch = 64 << 20

// Fetch fetches values in bulk. The caller must have retained them. If they are for a
// peer, request is the peer's request; otherwise it is nil.
func Fetch(vs []*Value, request *wire.GetData) []Fetched {
	fetched := make([]Fetched, len(vs))
	byProgramHost := make(map[*programHost][]int) // indexes into vs
	for i, v := range vs {
		if v.copy != nil {
			fetched[i].Value.Raw = v.copy
			continue
		}
		byProgramHost[v.programHost] = append(byProgramHost[v.programHost], i)
	}

	for h, positions := range byProgramHost {
		var template programhost.ToHost
		if request != nil && h.permanent {
			template.Recipient = request.Who
			template.Serializers = request.Serializers
		}

		for len(positions) > 0 {
			var chunk []*Value
			size := int64(0)
			for _, pos := range positions {
				size += vs[pos].Nbytes
				if size > maxFetch && len(chunk) > 0 {
					break
				}
				chunk = append(chunk, vs[pos])
			}

			for i, f := range h.fetch(chunk, template) {
				fetched[positions[i]] = f
			}
			positions = positions[len(chunk):]
		}
	}

	return fetched
}

// fetch requests vs from the program host, in a message based on template.
func (h *programHost) fetch(vs []*Value, template programhost.ToHost) []Fetched {
	fetched := make([]Fetched, len(vs))
	received, err := h.get(vs, &template)
	for i, v := range vs {
		switch {
		case err != nil:
			fetched[i].Err = err
		case received[i].Error != "":
			fetched[i].Err = fmt.Errorf("worker: cannot send value of type %s from program %s: %s",
				v.Type, h.name, received[i].Error)
		default:
			fetched[i].Value = received[i].Value
		}
	}

	return fetched
}

// roundTrip sends m and receives its single response.
func (c *Connection) roundTrip(m *programhost.ToHost) error {
	if err := c.conn.SendValue(m); err != nil {
		return err
	}
	return c.receive()
}

func (h *programHost) get(vs []*Value, m *programhost.ToHost) ([]programhost.Value, error) {
	c, err := h.connection(h.programs.ctx)
	if err != nil {
		return nil, err
	}
	defer c.Return()

	for _, v := range vs {
		m.Get = append(m.Get, v.handle)
	}

	err = c.roundTrip(m)
	if errors.Is(err, wire.ErrFilesLost) {
		m.NoFiles = true
		err = c.roundTrip(m)
	}
	if errors.Is(err, wire.ErrFilesLost) { // the program host ignores NoFiles
		return nil, err
	}

	if err == nil && len(c.in.Values) != len(vs) {
		err = fmt.Errorf("requested %d values, received %d", len(vs), len(c.in.Values))
	}
	if err != nil {
		return nil, h.connectionLost(err)
	}

	received := c.in.Values
	c.in.Values = nil // ownership passes to the caller
	return received, nil
}
