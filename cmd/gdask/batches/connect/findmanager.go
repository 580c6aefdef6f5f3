package connect

import (
	"context"
	"errors"
	"io/fs"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler/batch"
)

// Manager returns the cluster manager of the first pool that would run a batch, or "" if nothing names one. It starts
// no cluster. If the session is for a retry, name is the batch's number.
func (s *Session) Manager(ctx context.Context, name string, after []string) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	r := &request{op: batch.SubmitOp, name: name, batches: after}
	if s.need == Change {
		r = &request{op: batch.RetryOp}
	}
	if name != "" && len(r.batches) == 0 {
		r.batches = []string{name}
	}

	if !s.chosen {
		if err := s.choose(ctx, r); err != nil {
			return "", err
		}
		s.chosen = true
	}

	if s.locate == nil {
		return s.backgroundManager(ctx, r)
	}

	l, err := s.reach(ctx)
	if err != nil {
		return "", err
	}
	defer l.close()

	c, err := l.status(ctx)
	if err != nil || len(c.Pools) == 0 || cluster.StartsHere(c.Pools[0].Manager) {
		return "", err
	}
	return c.Pools[0].Manager, nil
}

// backgroundManager follows the rules of plan, without changing anything.
func (s *Session) backgroundManager(ctx context.Context, r *request) (string, error) {
	var from origin
	saved, err := readLaunch(s.dir)
	if err == nil {
		from, err = s.peekOrigin(ctx, r, saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}

	l, err := s.configuration(r.isRetry(), from)
	if err != nil {
		return "", err
	}

	loaded, err := s.resolveFor(l, from)
	if err != nil {
		return "", err
	}

	o := loaded.Options
	if len(o.Pools) > 0 && o.Pools[0].Manager != "" {
		return o.Pools[0].Manager, nil
	}
	return o.Manager, nil
}

func (s *Session) peekOrigin(ctx context.Context, r *request, saved *launch) (o origin, err error) {
	var current *link
	if f := s.findPublished(); f != nil {
		current, _ = s.dial(ctx, f) // it may be stopping
	}
	if current == nil {
		if current, err = openStored(ctx, saved); err != nil {
			return o, err
		}
	}
	defer current.close()

	if inUse, err := isInUse(ctx, current); err != nil || !inUse {
		saved.Choices = nil
	}
	return s.findOrigin(ctx, r, saved, current)
}
