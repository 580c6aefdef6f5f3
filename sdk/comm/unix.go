package comm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"syscall"

	"github.com/gdask/gdask/sdk/helper/socketbuffer"
)

// Unix returns the transport for the "unix" scheme: stream sockets identified by a path
// and accessible only to the current user. Listening on an empty address creates a socket
// in a new private directory, which is removed when the listener is closed.
func Unix() Transport { return unixTransport{} }

type unixTransport struct{}

// Scheme implements Transport.
func (unixTransport) Scheme() string { return "unix" }

// maxSocketPath returns the kernel's limit in bytes, excluding the terminating NUL.
func maxSocketPath() int {
	if runtime.GOOS == "linux" {
		return 108 - 1
	}
	return 104 - 1
}

// checkSocketPath returns a descriptive error for paths that the kernel would reject with
// "invalid argument".
func checkSocketPath(path string) error {
	limit := maxSocketPath()
	switch {
	case path == "":
		return &AddressError{Address: path, Problem: "missing path", Fix: "use unix:///path/to/socket"}
	case path[0] == '@' || path[0] == 0:
		return &AddressError{
			Address: path,
			Problem: "abstract sockets are accessible to every user on the machine",
			Fix:     "use a path in a private directory",
		}
	case len(path) > limit:
		return &AddressError{
			Address: path,
			Problem: "path is " + strconv.Itoa(len(path)) + " bytes long, but the socket path limit is " + strconv.Itoa(limit),
			Fix:     "use a shorter directory, for example by setting TMPDIR=/tmp",
		}
	}

	return nil
}

// Dial implements Transport.
func (unixTransport) Dial(ctx context.Context, address string) (net.Conn, error) {
	if err := checkSocketPath(address); err != nil {
		return nil, err
	}

	var d net.Dialer
	c, err := d.DialContext(ctx, "unix", address)
	socketbuffer.Enlarge(c)
	return c, err
}

// Listen implements Transport.
func (unixTransport) Listen(ctx context.Context, address string) (net.Listener, error) {
	dir := ""
	if address == "" {
		var err error
		if dir, err = os.MkdirTemp("", "gdask-"); err != nil { // 0700
			return nil, fmt.Errorf("create directory for unix socket: %w", err)
		}
		address = filepath.Join(dir, "s")
	}

	ln, err := listenUnix(ctx, address)
	if err != nil {
		if dir != "" {
			_ = os.Remove(dir)
		}
		return nil, err
	}
	return &unixListener{Listener: ln, dir: dir}, nil
}

func listenUnix(ctx context.Context, address string) (net.Listener, error) {
	path, err := filepath.Abs(address)
	if err != nil {
		return nil, fmt.Errorf("unix socket %q: %w", address, err)
	}
	if err := checkSocketPath(path); err != nil {
		return nil, err
	}

	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, fmt.Errorf("unix socket %q: %w", path, err)
	}

	var lc net.ListenConfig
	ln, err := lc.Listen(ctx, "unix", path)
	if errors.Is(err, syscall.EADDRINUSE) && removeStale(ctx, path) {
		ln, err = lc.Listen(ctx, "unix", path)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot listen on unix socket %q: %w", path, err)
	}

	if err := os.Chmod(path, 0o600); err != nil {
		_ = ln.Close()
		return nil, fmt.Errorf("unix socket %q: %w", path, err)
	}

	return ln, nil
}

// removeStale removes a socket file that has no listener, such as one left by a killed process.
func removeStale(ctx context.Context, path string) bool {
	info, err := os.Lstat(path)
	if err != nil || info.Mode().Type() != fs.ModeSocket {
		return false
	}

	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", path)
	if err == nil {
		_ = conn.Close()
		return false
	}
	return errors.Is(err, syscall.ECONNREFUSED) && os.Remove(path) == nil
}

// Resolve implements Transport.
func (unixTransport) Resolve(_ context.Context, address string) (string, error) {
	if address == "" {
		return "", checkSocketPath(address)
	}

	path, err := filepath.Abs(address)
	if err != nil {
		return "", &AddressError{Address: address, Problem: "failed to make path absolute", Err: err}
	}
	return path, checkSocketPath(path)
}

// Contact implements Transport.
func (unixTransport) Contact(bound net.Addr) (string, error) {
	if _, ok := bound.(*net.UnixAddr); !ok {
		return "", fmt.Errorf("%v (%T) is not a unix listener address", bound, bound)
	}
	return bound.String(), nil
}

// Host implements Transport. All peers are on this machine.
func (unixTransport) Host(string) string { return "127.0.0.1" }

// OwnAddresses returns true, since addresses are paths.
func (unixTransport) OwnAddresses() bool { return true }

// unixListener removes its private directory on Close. Package net removes the socket file.
type unixListener struct {
	net.Listener
	dir  string
	once sync.Once
}

func (l *unixListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	socketbuffer.Enlarge(c)
	return c, err
}

func (l *unixListener) Close() error {
	err := l.Listener.Close()
	l.once.Do(func() {
		if l.dir != "" {
			err = errors.Join(err, os.Remove(l.dir))
		}
	})
	return err
}
