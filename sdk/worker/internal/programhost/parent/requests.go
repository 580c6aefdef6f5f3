package parent

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// Request sends a request to one of the program's hosts, starting one if necessary. The
// operations are defined in package programhost.
func (p *Programs) Request(ctx context.Context, program, op string, body wire.Opaque) (wire.Opaque, error) {
	h, err := p.reserve(ctx, program, forRequest, nil)
	if err != nil {
		return wire.Opaque{}, err
	}
	defer p.unreserve(h, forRequest)
	return h.request(ctx, op, 0, body)
}

// Request sends a request about v, such as an actor method call, to its program host.
func (v *Value) Request(ctx context.Context, op string, body wire.Opaque) (wire.Opaque, error) {
	return v.programHost.request(ctx, op, v.handle, body)
}

// HashCall asks the program host for the hash of a task's call; see [exec.HashCall].
func (c *Connection) HashCall(ctx context.Context, msg *wire.ComputeTask) (string, error) {
	if !c.programHost.hashes.Load() {
		return "", errors.ErrUnsupported
	}

	call, err := task.DecodeCall(msg.RunSpec)
	if err != nil {
		return "", err
	}

	packed, err := call.Pack()
	if err != nil {
		return "", err
	}

	body, err := wire.OpaqueOf(map[string]any{"program": msg.Program, "call": packed})
	if err != nil {
		return "", err
	}

	reply, err := c.programHost.request(ctx, exec.OpHashCall, 0, body)
	return reply.Text(), err
}

func (h *programHost) request(ctx context.Context, op string, run uint64, body wire.Opaque) (wire.Opaque, error) {
	if err := h.awaitReady(ctx); err != nil {
		return wire.Opaque{}, err
	}
	defer h.awaitOutput()
	return h.control.request(ctx, op, run, body)
}

// A Response is one program host's response to RequestAll.
type Response struct {
	Program string
	Body    wire.Opaque
	Err     error
}

// RequestAll sends a request to every running program host and waits until all have
// responded or ctx is done. It does not start any program hosts.
func (p *Programs) RequestAll(ctx context.Context, op string, body wire.Opaque) []Response {
	programHosts := slices.DeleteFunc(p.programHosts(""), func(h *programHost) bool { return h.pid() == 0 })
	replies := make([]Response, len(programHosts))
	var wg sync.WaitGroup
	for i, h := range programHosts {
		wg.Go(func() {
			replies[i].Program = h.program.id
			replies[i].Body, replies[i].Err = h.request(ctx, op, 0, body)
		})
	}

	wg.Wait()
	return replies
}
