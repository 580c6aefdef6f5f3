package parent

import (
	"context"
	"fmt"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// Requests that concern the values of Dask tasks. See sdk/programhost/CONTRACT.md.
const (
	opCopied  = "copied"  // from the process: it has decoded a value and no longer uses some large frames
	opResend  = "resend"  // from the process: it could not open the shared memory of a value
	opMatches = "matches" // to the process: does an object equal the value that some frames encode?
	opEncodes = "encodes" // to the process: would it encode an object as exactly these frames?
)

// maxMoves is the number of values per message, which can carry only so many descriptors.
const maxMoves = 64

// A Move names a value that Dask tasks are about to use.
type Move struct {
	Key   wire.Key
	Value *values.Movable
}

// Move moves values to the process for Dask tasks. The caller must have retained them.
//
// It does not wait for the process, which may be blocked. A run on another connection can
// therefore overtake its input, and then waits for it there.
func (c *Connection) Move(moves []Move) error {
	for group := range slices.Chunk(moves, maxMoves) {
		if err := c.programHost.move(group, func(m *programhost.ToHost) error { return c.conn.SendValue(m) }); err != nil {
			exitErr := c.programHost.connectionLost(err)
			return fmt.Errorf("%w: %v", ErrNotStarted, exitErr) //nolint:errorlint // no run is to blame for the exit
		}
	}
	return nil
}

// MoveBeforeResponse moves a value over the control connection, so that it arrives before
// the response to a request that the caller is handling.
func (p *Programs) MoveBeforeResponse(program string, m Move) {
	for _, h := range p.programHosts(program) {
		_ = h.move([]Move{m}, func(m *programhost.ToHost) error { // see resend for the lifetime of the frames
			h.control.send(m)
			return nil
		})
	}
}

func (h *programHost) move(moves []Move, send func(*programhost.ToHost) error) error {
	message := &programhost.ToHost{}
	for _, m := range moves {
		data, release, err := m.Value.Original()
		if err != nil { // it has already moved
			continue
		}
		defer release()

		handle := h.programs.lastID.Add(1)
		if !m.Value.Move(func() values.Object { return h.newValue(handle, "value", data.Nbytes()) }) {
			continue
		}
		message.Keep = append(message.Keep, programhost.Input{Key: m.Key, Handle: handle, Value: data})

		if !slices.ContainsFunc(data.Frames, isLarge) {
			m.Value.DropFrames(nil)
			continue
		}

		h.handles.mu.Lock()
		h.handles.moved[handle] = m
		h.handles.mu.Unlock()
	}

	if len(message.Keep) == 0 {
		return nil
	}
	return send(message)
}

func isLarge(frame []byte) bool { return len(frame) >= wire.MinShared }

// handleRequest handles a request from the program host that expects a response.
func (h *programHost) handleRequest(r *programhost.Request) (wire.Opaque, error) {
	if !h.permanent || (r.Op != opCopied && r.Op != opResend) {
		return h.programs.settings.HandleRequest(h.ctx, h.program.id, r)
	}

	h.handles.mu.Lock()
	m, found := h.handles.moved[r.Run]
	h.handles.mu.Unlock()

	switch {
	case !found: // released in the meantime
		return wire.Opaque{}, nil
	case r.Op == opResend:
		h.resend(r.Run, m)
		return wire.Opaque{}, nil
	}

	used, err := readIndexes(r.Body.Raw)
	if err == nil {
		m.Value.DropFrames(used)
	}
	return wire.Opaque{}, err
}

// resend sends a moved value again, without shared memory. Its frames remain valid until the
// process has decoded it, or until it is released and no longer matters.
func (h *programHost) resend(handle uint64, m Move) {
	data, release, err := m.Value.Original()
	if err != nil {
		return
	}
	release()

	h.control.conn.PauseSharing()
	h.control.send(&programhost.ToHost{Keep: []programhost.Input{{Key: m.Key, Handle: handle, Value: data}}})
}

func readIndexes(raw []byte) (indexes []int, err error) {
	count, raw, err := msgp.ReadArrayHeaderBytes(raw)
	for i := uint32(0); i < count && err == nil; i++ {
		var index int
		index, raw, err = msgp.ReadIntBytes(raw)
		indexes = append(indexes, index)
	}
	return indexes, err
}

// Matches implements [values.Object].
func (v *Value) Matches(ctx context.Context, data wire.Opaque) bool {
	return v.compare(ctx, opMatches, data)
}

// compare sends opMatches or opEncodes. An error counts as a difference.
func (v *Value) compare(ctx context.Context, op string, data wire.Opaque) bool {
	reply, err := v.programHost.control.request(ctx, op, v.handle, data)
	if err != nil {
		return false
	}

	equal, _, _ := msgp.ReadBoolBytes(reply.Raw)
	return equal
}
