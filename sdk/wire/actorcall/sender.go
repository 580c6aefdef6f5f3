// Package actorcall lets an actor call outlast a broken connection without running twice.
//
// A caller numbers the calls of a lane, which has one call in flight at a time. The worker
// keeps each lane's latest reply, and sends it again if the call is repeated.
package actorcall

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/route"
)

// IdentityField is in the identity of a worker that recognizes repeated calls.
const IdentityField = "gdask_actor_lanes"

const (
	laneField   = "gdask_lane"
	numberField = "gdask_number"

	// repeatTimeout is how long a call is repeated while its attempts keep failing.
	repeatTimeout = 3 * time.Minute

	maxKnownActors = 1 << 16
)

var backoff = retry.Policy{Initial: 10 * time.Millisecond, Max: time.Second}

// A SendFunc makes one attempt. It must not deliver m twice unless repeatable is set.
type SendFunc func(m *wire.UnknownMsg, repeatable bool) (wire.Opaque, error)

// A Sender repeats actor requests as far as that is safe. The zero value is ready for use.
type Sender struct {
	mu       sync.Mutex
	idle     []lane
	hasLanes map[target]bool
}

// A target includes the actor, because another kind of worker may reuse an address.
type target struct{ address, actor string }

type lane struct {
	id     string
	number uint64
}

// IsRepeatable reports whether sending a request of this package twice cannot run a method twice.
func IsRepeatable(m *wire.UnknownMsg) bool {
	_, numbered := m.Map.Field(laneField)
	return numbered || m.Name != "actor_execute"
}

// Do sends actor_execute, actor_attribute or identity to the worker at address. The caller must
// cancel ctx when that worker is gone.
func (s *Sender) Do(ctx context.Context, address string, m *wire.UnknownMsg, send SendFunc) (wire.Opaque, error) {
	if IsRepeatable(m) {
		return repeat(ctx, m, true, send)
	}

	actor, _ := m.Map.Field("actor")
	hasLanes, err := s.supportsLanes(ctx, target{address, string(actor.Raw)}, send)
	if err != nil {
		return wire.Opaque{}, err
	}
	if !hasLanes {
		return repeat(ctx, m, false, send)
	}

	l := s.takeLane()
	l.number++
	defer s.putLane(l)

	n, fields, err := msgp.ReadMapHeaderBytes(m.Map.Raw)
	if err != nil {
		return wire.Opaque{}, err
	}

	raw := append(msgp.AppendMapHeader(nil, n+2), fields...)
	raw = msgp.AppendString(msgp.AppendString(raw, laneField), l.id)
	raw = msgp.AppendUint64(msgp.AppendString(raw, numberField), l.number)

	numbered := *m
	numbered.Map.Raw = raw
	return repeat(ctx, &numbered, true, send)
}

func (s *Sender) supportsLanes(ctx context.Context, t target, send SendFunc) (bool, error) {
	s.mu.Lock()
	hasLanes, known := s.hasLanes[t]
	s.mu.Unlock()

	if known {
		return hasLanes, nil
	}

	identity, _ := wire.NewRequest("identity") // has no field that could fail
	reply, err := repeat(ctx, identity, true, send)
	if _, refused := errors.AsType[*wire.RemoteError](err); refused {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.hasLanes == nil || len(s.hasLanes) >= maxKnownActors {
		s.hasLanes = map[target]bool{}
	}
	s.hasLanes[t] = !route.Field(reply, IdentityField).IsZero()
	return s.hasLanes[t], nil
}

func (s *Sender) takeLane() lane {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.idle) == 0 {
		return lane{id: rand.Text()}
	}

	l := s.idle[len(s.idle)-1]
	s.idle = s.idle[:len(s.idle)-1]
	return l
}

func (s *Sender) putLane(l lane) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = append(s.idle, l)
}

func repeat(ctx context.Context, m *wire.UnknownMsg, repeatable bool, send SendFunc) (wire.Opaque, error) {
	var firstFailure time.Time
	for attempt := 0; ; attempt++ {
		start := time.Now()
		reply, err := send(m, repeatable)
		if err == nil || !canRepeat(err, repeatable) {
			return reply, err
		}

		if attempt == 0 || time.Since(start) > time.Minute { // a long call may see several outages
			firstFailure = time.Now()
		}
		if time.Since(firstFailure) > repeatTimeout || backoff.Wait(ctx, attempt) != nil {
			return reply, err
		}
	}
}

func canRepeat(err error, repeatable bool) bool {
	if _, responded := errors.AsType[*wire.RemoteError](err); responded {
		return repeatable && errors.Is(err, knownerrors.ErrNotHandled)
	}

	// A dial reports a refusal only after the connect timeout, so the process is gone.
	isFinal := wire.IsFinal(err) || errors.Is(err, syscall.ECONNREFUSED)
	if isFinal && !errors.Is(err, route.ErrBroken) {
		return false
	}

	_, notDialed := errors.AsType[*comm.DialError](err)
	_, notGreeted := errors.AsType[*wire.HandshakeError](err)
	if notDialed || notGreeted {
		return true
	}

	_, isNetwork := errors.AsType[net.Error](err)
	lost := []error{io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, route.ErrBroken}
	return repeatable && (isNetwork || slices.ContainsFunc(lost, func(e error) bool { return errors.Is(err, e) }))
}
