package pluginsocket

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// SocketsEnv is the environment variable that passes comm plugin socket paths to child
// processes. It holds name=path pairs joined by the system's path list separator, and is
// not secret.
const SocketsEnv = "GDASK_COMM_PLUGINS"

const (
	socketDir    = "comm" // relative to the user's private directory
	socketSuffix = ".sock"
	hashLength   = 4 // hash bytes in a socket name

	dialTimeout = time.Second // in case a frozen process has a full backlog
)

// SocketPath returns the socket path for a plugin. runDir is the user's private
// directory, and hash covers everything that can differ between processes of the plugin,
// such as their configuration.
func SocketPath(runDir, name string, hash []byte) string {
	file := name + "-" + hex.EncodeToString(hash[:hashLength]) + socketSuffix
	return filepath.Join(runDir, socketDir, file)
}

// FormatSockets formats socket paths, keyed by plugin name, as a value for [SocketsEnv].
func FormatSockets(byName map[string]string) string {
	var pairs []string
	for name, path := range byName {
		pairs = append(pairs, name+"="+path)
	}

	slices.Sort(pairs)
	return strings.Join(pairs, string(os.PathListSeparator))
}

// Running finds comm plugins started by the current user's other processes. It never starts one.
type Running struct {
	fromEnv map[string]string // socket paths from SocketsEnv, by name
	dirs    []string          // directories to search for more sockets

	mu    sync.Mutex
	found map[string]*Transport
}

var _ comm.Finder = (*Running)(nil)

// FindRunning returns a finder for running plugins. getenv looks up environment variables.
func FindRunning(getenv func(name string) string) *Running {
	r := &Running{fromEnv: map[string]string{}, found: map[string]*Transport{}}
	for _, pair := range filepath.SplitList(getenv(SocketsEnv)) {
		if name, path, ok := strings.Cut(pair, "="); ok && filepath.IsAbs(path) {
			r.fromEnv[name] = path
		}
	}

	for _, base := range process.RunDirBases(getenv("XDG_RUNTIME_DIR")) {
		r.dirs = append(r.dirs, filepath.Join(base, socketDir))
	}
	return r
}

// AddTo returns set extended with the running plugins. If the parent uses a plugin
// instead of one of this program's built-in transports, so does the result.
func (r *Running) AddTo(set *comm.Set) (*comm.Set, error) {
	var ts []comm.Transport
	for name := range r.fromEnv {
		ts = append(ts, r.transport(name))
	}

	set, err := set.With(ts...)
	if err != nil {
		return nil, err
	}
	return set.WithFinder(r), nil
}

// Find implements comm.Finder.
func (r *Running) Find(scheme string) (comm.Transport, error) {
	r.mu.Lock()
	t := r.found[scheme]
	r.mu.Unlock()

	if t != nil {
		return t, nil
	}

	if r.fromEnv[scheme] == "" {
		c, err := r.dial(context.Background(), scheme)
		if err != nil {
			return nil, nil //nolint:nilerr // the plugin is not running
		}
		_ = c.Close()
	}
	return r.transport(scheme), nil
}

func (r *Running) transport(scheme string) *Transport {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.found[scheme] == nil {
		r.found[scheme] = NewTransport(scheme, func(ctx context.Context) (*net.UnixConn, error) {
			return r.connect(ctx, scheme)
		})
	}
	return r.found[scheme]
}

// Schemes implements comm.Finder.
func (r *Running) Schemes() (names []string) {
	for name := range r.fromEnv {
		names = append(names, name)
	}
	for _, path := range r.sockets("*") {
		names = append(names, schemeOf(path))
	}
	return names
}

// connect connects to the plugin, waiting until it is running.
func (r *Running) connect(ctx context.Context, scheme string) (*net.UnixConn, error) {
	for {
		c, err := r.dial(ctx, scheme)
		if err == nil {
			return c, nil
		}

		if wait.Sleep(ctx, retryDelay) != nil {
			return nil, fmt.Errorf("plugin %s is not running on this machine: %w (%w); "+
				"it is started by gdask, gdask scheduler, gdask worker, and programs that call cluster.Main",
				scheme, ctx.Err(), err)
		}
	}
}

// Socket returns the socket path of a running plugin, or "" if it is not running.
func (r *Running) Socket(ctx context.Context, name string) string {
	c, err := r.dial(ctx, name)
	if err != nil {
		return ""
	}
	defer func() { _ = c.Close() }()
	return c.RemoteAddr().String()
}

// dial connects to the socket specified by the parent, falling back to the newest one.
func (r *Running) dial(ctx context.Context, scheme string) (c *net.UnixConn, err error) {
	paths := r.sockets(scheme)
	if inherited := r.fromEnv[scheme]; inherited != "" {
		paths = append([]string{inherited}, paths...)

		// The parent is replacing that process. Another may have other settings, and would keep this program's listeners.
		if _, err := os.Stat(inherited + ".lock"); err == nil {
			paths = paths[:1]
		}
	}

	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	err = os.ErrNotExist
	for _, path := range paths {
		if c, err = DialSocket(ctx, path); err == nil {
			return c, nil
		}
	}
	return nil, err
}

// sockets returns a plugin's socket paths, newest first. The name "*" matches all plugins.
func (r *Running) sockets(name string) []string {
	var paths []string
	modified := map[string]int64{}
	for _, dir := range r.dirs {
		// Another user could have created the directory and filled it with links to our
		// other processes' sockets.
		if fsutil.CheckPrivateDir(filepath.Dir(dir)) != nil || fsutil.CheckPrivateDir(dir) != nil {
			continue
		}

		found, _ := filepath.Glob(filepath.Join(dir, name+"-*"+socketSuffix))
		for _, path := range found {
			info, err := os.Lstat(path)
			if err == nil && (name == "*" || schemeOf(path) == name) {
				paths = append(paths, path)
				modified[path] = info.ModTime().UnixNano()
			}
		}
	}

	slices.SortFunc(paths, func(a, b string) int { return cmp.Compare(modified[b], modified[a]) })
	return paths
}

// schemeOf returns the name of the plugin whose socket is at path.
func schemeOf(path string) string {
	name := strings.TrimSuffix(filepath.Base(path), socketSuffix)
	return name[:max(0, strings.LastIndexByte(name, '-'))]
}
