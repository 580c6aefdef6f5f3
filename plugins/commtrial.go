package plugins

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/gdask/gdask/plugins/commplugin"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/security"
)

// trialTimeout is how long a started comm plugin has to connect to itself.
const trialTimeout = 10 * time.Second

// Try starts a private process of the plugin for a scheduler's address, and connects through it on a free port of
// that host. It does not disturb the process that is in use.
func (c *CommPlugins) Try(ctx context.Context, address string, o security.Options) (err error) {
	e, err := c.Resolve(comm.SchemeName(address))
	if err != nil {
		return err
	}
	s, err := c.pluginSettings(e)
	if err != nil {
		return err
	}
	dir, err := c.runDir.get(c.environ)
	if err != nil {
		return err
	}

	s.Socket = filepath.Join(dir.Path(), "trial")
	s.Find = nil
	plugin := commplugin.New(s)
	defer func() { err = errors.Join(err, plugin.Close(ctx)) }()

	transport := pluginsocket.NewTransport(e.Name, plugin.Connect)
	info, err := transport.Info(ctx)
	if err != nil || info.OwnAddresses { // only the plugin knows which of its own addresses are free
		return err
	}

	host, _, err := comm.SplitHostPort(address, 0)
	if err != nil {
		return err
	}
	return connectToSelf(ctx, transport.WithSecurity(o, security.Scheduler), comm.JoinHostPort(host, 0))
}

func connectToSelf(ctx context.Context, t comm.Transport, address string) error {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()

	listener, err := t.Listen(ctx, address)
	if err != nil {
		return err
	}
	defer func() { _ = listener.Close() }()

	dialed, err := t.Dial(ctx, listener.Addr().String())
	if err != nil {
		return err
	}
	return dialed.Close()
}
