package parent

import (
	"errors"
	"fmt"
	"reflect"
	"sync/atomic"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// Value is a value that is in a program host. The program host keeps it until its last user calls
// Release.
type Value struct {
	Type   string // name of its type, for people
	Nbytes int64  // its size in memory

	programHost *programHost
	handle      uint64
	copy        []byte // the encoded value, if the program host has sent it with the result; it has no frames
	users       atomic.Int32
}

// Stored returns what a worker keeps of a successful result: a small value itself, or a *[Value]
// whose only user is the caller. It must be called for each result that has Kept set, since
// the value would stay in the program host for ever otherwise.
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

// newValue returns a value with one user, which the program host has under a handle.
func (h *programHost) newValue(handle uint64, typ string, nbytes int64) *Value {
	v := &Value{Type: typ, Nbytes: nbytes, programHost: h, handle: handle}
	v.users.Store(1)
	h.handles.results.Add(1)
	return v
}

// plainValue decodes a value of a simple type, and leaves others encoded.
func plainValue(r *programhost.Result) any {
	raw := r.Value.Raw
	if len(r.Value.Frames) == 0 {
		var v any
		err := errors.ErrUnsupported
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
		}
		if err == nil {
			return v
		}
	}
	return values.NewEncoded(r.Value)
}

// Program is the ID of the program that has the value.
func (v *Value) Program() string { return v.programHost.program.id }

// Retain adds a user.
func (v *Value) Retain() { v.users.Add(1) }

// Release ends a use. The last one lets the program host forget the value.
func (v *Value) Release() {
	if v.users.Add(-1) == 0 {
		v.programHost.handles.results.Add(-1)
		v.programHost.handles.release(v.handle)
	}
}

// Lost returns why the value is gone, and nil while its program host has it.
func (v *Value) Lost() error {
	select {
	case <-v.programHost.gone:
		return v.programHost.exit
	default:
		return nil
	}
}

// Encode returns the value, which is fetched if it is large. The error is a *[ExitError] if the
// value is gone with its program host.
func (v *Value) Encode() (wire.Opaque, error) {
	f := Fetch([]*Value{v}, nil)[0]
	return f.Value, f.Err
}

// EncodeExact is Encode, and fails for a value that would change when it is encoded and decoded.
func (v *Value) EncodeExact() (wire.Opaque, error) {
	f := v.programHost.fetch([]*Value{v}, programhost.ToHost{Exact: true})[0]
	return f.Value, f.Err
}

// As fetches the value and decodes it to a t.
func (v *Value) As(t reflect.Type) (any, error) {
	o, err := v.Encode()
	if err != nil {
		return nil, err
	}
	return task.DecodeValue(o, t)
}

// Fetched is a value that was fetched, or why it was not.
type Fetched struct {
	Value wire.Opaque
	Err   error // a *[ExitError] if the value is gone with its program host
}

// maxFetch is the size in bytes of the values that are asked for in one message.
const maxFetch = 64 << 20

// Fetch fetches many values at once. The caller must have retained them. request is that of the peer who
// wants them, or nil.
func Fetch(vs []*Value, request *wire.GetData) []Fetched {
	fetched := make([]Fetched, len(vs))
	byProgramHost := make(map[*programHost][]int) // positions in vs
	for i, v := range vs {
		if v.copy != nil {
			fetched[i].Value.Raw = v.copy
			continue
		}
		byProgramHost[v.programHost] = append(byProgramHost[v.programHost], i)
	}
	for h, positions := range byProgramHost {
		var how programhost.ToHost
		if request != nil && h.isWorkers {
			how.Recipient, how.Serializers = request.Who, request.Serializers
		}
		for len(positions) > 0 {
			var next []*Value
			size := int64(0)
			for _, at := range positions {
				if size += vs[at].Nbytes; size > maxFetch && len(next) > 0 {
					break
				}
				next = append(next, vs[at])
			}
			for i, f := range h.fetch(next, how) {
				fetched[positions[i]] = f
			}
			positions = positions[len(next):]
		}
	}
	return fetched
}

// fetch asks the program host for some of its values. how has the other fields of the message.
func (h *programHost) fetch(vs []*Value, how programhost.ToHost) []Fetched {
	fetched := make([]Fetched, len(vs))
	answers, err := h.get(vs, &how)
	for i, v := range vs {
		switch {
		case err != nil:
			fetched[i].Err = err
		case answers[i].Error != "":
			fetched[i].Err = fmt.Errorf("worker: a %s of program %s cannot be sent: %s", v.Type, h.name, answers[i].Error)
		default:
			fetched[i].Value = answers[i].Value
		}
	}
	return fetched
}

// ask sends a message that has one answer, and receives that.
func (c *Connection) ask(m *programhost.ToHost) error {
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
	err = c.ask(m)
	if errors.Is(err, wire.ErrFilesLost) {
		m.NoFiles = true
		err = c.ask(m)
	}
	if errors.Is(err, wire.ErrFilesLost) { // the program was built before program hosts knew of NoFiles
		return nil, err
	}
	if err == nil && len(c.in.Values) != len(vs) {
		err = fmt.Errorf("it was asked for %d values and sent %d", len(vs), len(c.in.Values))
	}
	if err != nil {
		return nil, h.connectionLost(err)
	}
	answers := c.in.Values
	c.in.Values = nil // the caller keeps them
	return answers, nil
}
