package plugins

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/commplugin"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// CommPlugins finds comm plugins and starts each one's process the first time it is used
// to dial or listen. The process is shared with the user's other programs; see package
// commplugin. CommPlugins is safe for concurrent use.
type CommPlugins struct {
	launcher[builtinProtocol]
	transports *comm.Set
	running    *pluginsocket.Running // plugins started by other programs

	mu     sync.Mutex // guards the fields below
	found  map[string]foundProtocol
	closed bool
}

// builtinProtocol is the name of a built-in protocol.
type builtinProtocol string

// Name returns the protocol's scheme.
func (p builtinProtocol) Name() string { return string(p) }

// Validate does nothing. In-process protocols take no configuration, which NewCommPlugins
// has already checked.
func (builtinProtocol) Validate([]byte) error { return nil }

// foundProtocol pairs a plugin with its transport.
type foundProtocol struct {
	plugin    *commplugin.Plugin
	transport comm.Transport
}

var _ comm.Finder = (*CommPlugins)(nil)

// NewCommPlugins validates the settings without starting anything. It uses the fields
// Dirs, Strict, Protocols, Transports, Environ, Output, HideOutput and Logger.
func NewCommPlugins(s Settings) (*CommPlugins, error) {
	if s.Transports == nil {
		return nil, errors.New("plugins: Settings.Transports is required")
	}

	var builtins []builtinProtocol
	for _, scheme := range s.Transports.Schemes() {
		builtins = append(builtins, builtinProtocol(scheme))
	}

	l, err := newLauncher(pluginhandshake.KindComm, s, withRun(s.Protocols), builtins)
	if err != nil {
		return nil, err
	}

	c := &CommPlugins{launcher: l, running: pluginsocket.FindRunning(l.environ.get), found: map[string]foundProtocol{}}
	inPlugins, err := c.inPlugins()
	if err != nil {
		return nil, err
	}
	if err := c.checkRun("Plugins.Protocols", "protocol", false); err != nil {
		return nil, err
	}

	set, err := s.Transports.With(inPlugins...)
	if err != nil {
		return nil, err
	}

	c.transports = set.WithFinder(c)
	return c, nil
}

// inPlugins returns the transports that replace built-in ones, either with an external
// plugin or by running the built-in one in a separate process.
func (c *CommPlugins) inPlugins() (transports []comm.Transport, err error) {
	for name := range c.builtins {
		s, configured := c.classes[name]
		if !configured {
			continue
		}

		e, err := c.Resolve(name)
		if err != nil {
			return nil, err
		}
		if e.Builtin && name == "inproc" {
			return nil, field.Errorf("%s: inproc works within one process and takes no settings; remove this entry",
				field.Name("Plugins.Protocols["+name+"]"))
		}

		if !e.Builtin || s.Run == RunProcess {
			t, err := c.transport(e)
			if err != nil {
				return nil, err
			}
			transports = append(transports, t)
		}
	}

	return transports, nil
}

// Transports returns the protocols from the settings together with those provided by plugins.
func (c *CommPlugins) Transports() *comm.Set { return c.transports }

// Validate asks a protocol to validate its configuration. For a plugin, it starts a
// temporary process.
func (c *CommPlugins) Validate(ctx context.Context, name string) error {
	return c.validate(ctx, name, c.launchSpec)
}

// Schemes implements comm.Finder.
func (c *CommPlugins) Schemes() (names []string) {
	for _, e := range c.catalog.List() {
		if e.Problem == "" {
			names = append(names, e.Name)
		}
	}
	return append(names, c.running.Schemes()...)
}

// Find implements comm.Finder. If this program does not have the plugin, Find looks for
// an instance started by another program.
func (c *CommPlugins) Find(scheme string) (comm.Transport, error) {
	e, err := c.Resolve(scheme)
	if err == nil {
		return c.transport(e)
	}

	if errors.Is(err, catalog.ErrNotFound) {
		if t, runningErr := c.running.Find(scheme); t != nil || runningErr != nil {
			return t, runningErr
		}
	}
	return nil, &comm.AddressError{Address: comm.Join(scheme, ""), Problem: "protocol is unavailable", Err: err}
}

// Start starts or joins the process of a plugin, and returns the path of its socket. It is for
// programs that use the socket themselves.
func (c *CommPlugins) Start(ctx context.Context, name string) (socket string, err error) {
	t, _, err := c.transports.Lookup(comm.Join(name, ""))
	if unavailable, ok := errors.AsType[*comm.AddressError](err); ok && errors.Is(err, catalog.ErrNotFound) {
		return "", unavailable.Err
	}
	if err != nil {
		return "", err
	}

	shared, ok := t.(*pluginsocket.Transport)
	if !ok {
		return "", fmt.Errorf("protocol %s is available only to Go programs; use tcp, tls, ws, wss or a comm plugin", name)
	}
	if _, err := shared.Info(ctx); err != nil {
		return "", err
	}

	c.mu.Lock()
	f, isInstalled := c.found[name]
	c.mu.Unlock()

	if isInstalled {
		return f.plugin.Socket(), nil
	}
	return c.running.Socket(ctx, name), nil
}

// transport returns a plugin's transport, creating it on first use.
func (c *CommPlugins) transport(e catalog.Entry) (comm.Transport, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if f, ok := c.found[e.Name]; ok {
		return f.transport, nil
	}
	if c.closed {
		return nil, ErrClosed
	}

	s, err := c.pluginSettings(e)
	if err != nil {
		return nil, err
	}

	s.Spec = c.recordingStarts(s.Spec)
	c.recordStart("", e.Name, c.toStart(e.Name)) // another program may have started the process
	plugin := commplugin.New(s)
	f := foundProtocol{plugin: plugin, transport: pluginsocket.NewTransport(e.Name, plugin.Connect)}
	c.found[e.Name] = f
	return f.transport, nil
}

// Runs reports whether this program supervises a process for the protocol.
func (c *CommPlugins) Runs(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.found[name].plugin != nil
}

// Replace restarts a protocol's process with the file and settings that next has for it. Runs must be true.
func (c *CommPlugins) Replace(ctx context.Context, name string, next *CommPlugins) error {
	e, err := next.Resolve(name)
	if err != nil {
		return err
	}
	spec, err := next.launchSpec(e)
	if err != nil {
		return err
	}

	c.mu.Lock()
	plugin := c.found[name].plugin
	c.mu.Unlock()
	return plugin.Replace(ctx, next.recordingStarts(spec))
}

// pluginSettings returns the settings for running a plugin. Programs with identical
// settings share a process. A program with no settings for the plugin joins any running
// instance.
func (c *CommPlugins) pluginSettings(e catalog.Entry) (s commplugin.Settings, err error) {
	class, configured := c.classes[e.Name]
	s = commplugin.Settings{Name: e.Name, Policy: class.Restart, Logger: c.settings.Logger.Named(e.Name)}
	if s.Spec, err = c.launchSpec(e); err != nil {
		return s, err
	}

	hash, err := hashOf(s.Spec, class.Env)
	if err != nil {
		return s, fmt.Errorf("comm plugin %q: %w", e.Name, err)
	}

	userDir, err := process.UserDir(s.Spec.Dirs...)
	if err != nil {
		return s, err
	}
	s.Socket = pluginsocket.SocketPath(userDir, e.Name, hash)

	if !configured {
		s.Find = func(ctx context.Context) string { return c.running.Socket(ctx, e.Name) }
	}
	return s, nil
}

func (c *CommPlugins) launchSpec(e catalog.Entry) (launch.Spec, error) {
	spec, err := c.launcher.launchSpec(e)
	spec.Print = c.printAs("protocol " + e.Name)
	return spec, err
}

// hashOf returns a hash of everything that can differ between processes of the same plugin.
func hashOf(s launch.Spec, env map[string]string) ([]byte, error) {
	path := s.Path
	if path == "" {
		var err error
		if path, err = os.Executable(); err != nil {
			return nil, err
		}
	}

	file, err := os.Stat(path)
	if err != nil {
		return nil, err
	}

	config, err := configjson.Encode(s.Config, nil)
	if err != nil {
		return nil, err
	}

	parts := []any{path, file.Size(), file.ModTime().UnixNano(), s.Args, env, config}
	if written := configjson.EncodeLossless(s.Config); written != nil { // 3.1 and 3.10 may be different versions
		parts = append(parts, written)
	}

	text, err := json.Marshal(parts)
	if err != nil {
		return nil, err
	}

	hash := sha256.Sum256(text)
	return hash[:], nil
}

// Sockets returns the environment variable value that child processes use to find the
// active plugins, or "" if there are none.
func (c *CommPlugins) Sockets() string {
	c.mu.Lock()
	defer c.mu.Unlock()

	paths := make(map[string]string, len(c.found))
	for name, f := range c.found {
		paths[name] = f.plugin.Socket()
	}
	return pluginsocket.FormatSockets(paths)
}

// Close detaches from all plugin processes and stops those that no other program uses. It
// is safe to call more than once.
func (c *CommPlugins) Close(ctx context.Context) error {
	c.mu.Lock()
	c.closed = true
	plugins := make([]*commplugin.Plugin, 0, len(c.found))
	for _, f := range c.found {
		plugins = append(plugins, f.plugin)
	}
	c.mu.Unlock()

	errs := make([]error, len(plugins))
	var closing sync.WaitGroup
	for i, p := range plugins {
		closing.Go(func() { errs[i] = p.Close(ctx) })
	}
	closing.Wait()

	errs = append(errs, c.close(ctx))
	return errors.Join(errs...)
}
