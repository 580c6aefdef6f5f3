package connect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/suggest"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/wire"
)

const reconnectTimeout = 5 * time.Minute

// Session is a connection to a cluster's batches. It is safe for concurrent use.
type Session struct {
	// Batches sends requests, and repeats them after a lost connection.
	Batches batch.Client

	err      io.Writer
	security security.Options
	hint     string
	locate   func(context.Context) (*schedulerfile.File, error)

	mu   sync.Mutex
	link *link
}

type link struct {
	pool    *wire.Pool
	address string
}

// Hint returns the arguments that select this cluster in a suggested command, or "".
func (s *Session) Hint() string { return s.hint }

// Close closes the connections. The cluster keeps running.
func (s *Session) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == nil {
		return nil
	}
	return s.link.pool.Close()
}

// Schema returns the JSON schema of a runtime's specs, or nil if it has none or no worker
// has described it yet.
func (s *Session) Schema(ctx context.Context, runtime string) ([]byte, error) {
	reply, err := s.call(ctx, "runtimes")
	if err != nil {
		return nil, err
	}
	runtimes, _ := reply.Field("runtimes")
	if entry, ok := runtimes.Field(runtime); ok {
		if schema, _ := entry.Field("schema"); schema.Text() != "" {
			return []byte(schema.Text()), nil
		}
		return nil, nil
	}
	complete, _ := reply.Field("complete")
	if is, _, _ := msgp.ReadBoolBytes(complete.Raw); !is {
		return nil, nil
	}
	var names []string
	if err := runtimes.Each(func(name string, _ wire.Opaque) { names = append(names, name) }); err != nil {
		return nil, err
	}
	slices.Sort(names)
	hint := suggest.DidYouMean(runtime, names)
	if hint == "" {
		hint = "; start workers of a class that defines it"
	}
	return nil, fmt.Errorf("the cluster has no runtime %q, only %s%s", runtime, strings.Join(names, ", "), hint)
}

func (s *Session) request(ctx context.Context, op string, request []byte) ([]byte, error) {
	reply, err := s.call(ctx, op, batch.RequestField, request)
	if err != nil {
		return nil, err
	}
	response, _, err := msgp.ReadBytesZC(reply.Raw)
	return response, err
}

func (s *Session) connect(ctx context.Context) (*link, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link != nil {
		return s.link, nil
	}
	f, err := s.locate(ctx)
	if err != nil {
		return nil, err
	}
	set, err := operate.Reach(ctx, f, s.security)
	if err != nil {
		return nil, err
	}
	s.link = &link{wire.NewPool(set.Dial, wire.Settings{Access: set.Access(), OnlySchedulers: true}, 0), f.Address}
	return s.link, nil
}

func (s *Session) call(ctx context.Context, op string, fields ...any) (reply wire.Opaque, err error) {
	request, err := wire.NewRequest(op, fields...)
	if err != nil {
		return reply, err
	}
	for start := time.Now(); ; {
		l, err := s.connect(ctx)
		if err == nil {
			reply, err = l.pool.CallRaw(ctx, l.address, request)
		}
		_, refused := errors.AsType[*wire.RemoteError](err)
		if err == nil || wire.IsFinal(err) || refused && !errors.Is(err, knownerrors.ErrNotHandled) || time.Since(start) > reconnectTimeout {
			return reply, operate.WithoutRoute(err)
		}
		if err := wait.Sleep(ctx, 100*time.Millisecond); err != nil {
			return reply, err
		}
	}
}
