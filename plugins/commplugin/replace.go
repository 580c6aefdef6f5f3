package commplugin

import (
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// replacement is a request for the next launch.
type replacement struct {
	spec   launch.Spec
	result chan error // capacity 1
}

// Replace stops the process and starts one from spec at the same socket, where its users find it as they do
// after a crash. If that fails, the previous spec stays in effect.
func (p *Plugin) Replace(ctx context.Context, spec launch.Spec) error {
	p.mu.Lock()
	s := p.start
	isStarted := s != nil && s.supervisor != nil
	p.mu.Unlock()
	if !isStarted {
		return errors.New("it is not running")
	}

	r := &replacement{spec: spec, result: make(chan error, 1)}
	p.replacement.Store(r)
	defer p.replacement.Store(nil)

	if err := s.supervisor.Kill(ctx, "the configuration was reloaded"); err != nil {
		return err
	}

	select {
	case err := <-r.result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// takeOver replaces the process. It holds the lock throughout, or another user would restart the old version.
func (p *Plugin) takeOver(ctx context.Context, spec launch.Spec) (supervise.Instance, error) {
	if p.joinedOther {
		return nil, errors.New("another program has started its process, with that program's settings; restart that program")
	}

	unlock, err := lockeddir.Lock(ctx, p.settings.Socket+".lock")
	if err != nil {
		return nil, fmt.Errorf("acquiring startup lock: %w", err)
	}
	defer unlock()

	stopCtx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		err := stopServer(stopCtx, p.settings.Socket)
		if isNotServed(err) {
			break
		}
		if waitErr := wait.Sleep(stopCtx, retryDelay); waitErr != nil {
			return nil, fmt.Errorf("stopping the old process: %w", errors.Join(err, waitErr))
		}
	}

	previous := p.settings.Spec
	p.settings.Spec = spec
	i, err := p.startProcess(ctx)
	if err != nil {
		p.settings.Spec = previous
	}
	return i, err
}
