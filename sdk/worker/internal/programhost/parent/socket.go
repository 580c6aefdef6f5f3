package parent

import (
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/socketbuffer"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/pluginhandshake/peercred"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// helloTimeout is how long a new connection has to send its first message.
const helloTimeout = 10 * time.Second

// socket is the listener that a worker's program hosts connect to.
type socket struct {
	programs *Programs
	dir      string
	remove   func() error // removes the directory
	path     string
	listener net.Listener

	mu           sync.Mutex              // guards the fields below
	programHosts map[string]*programHost // program hosts allowed to connect, by token
	fresh        map[net.Conn]struct{}   // connections that have not yet sent a hello
}

// makeDir creates a private directory for the socket. If the worker is killed, the
// directory is removed by its parent process, whose run directory contains it, or
// otherwise by the same user's next worker.
func makeDir() (path string, remove func() error, err error) {
	if parent := os.Getenv(pluginhandshake.RunDirEnv); parent != "" {
		path, err = os.MkdirTemp(parent, "h")
		return path, func() error { return os.RemoveAll(path) }, err
	}

	dir, err := process.NewRunDir(process.RunDirBases(os.Getenv("XDG_RUNTIME_DIR"))...)
	if err != nil {
		return "", nil, err
	}
	return dir.Path(), dir.Close, nil
}

// listen opens the socket in a new private directory.
func listen(p *Programs) (*socket, error) {
	dir, remove, err := makeDir()
	if err != nil {
		return nil, err
	}

	s := &socket{
		programs:     p,
		dir:          dir,
		remove:       remove,
		path:         filepath.Join(dir, "s"),
		programHosts: make(map[string]*programHost),
		fresh:        make(map[net.Conn]struct{}),
	}

	var config net.ListenConfig
	s.listener, err = config.Listen(p.ctx, "unix", s.path)
	if err != nil {
		return nil, errors.Join(err, remove())
	}

	p.wg.Go(s.accept)
	return s, nil
}

// allow authorizes h's process to connect and returns its token.
func (s *socket) allow(h *programHost) (token string) {
	token = rand.Text()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.programHosts[token] = h
	return token
}

// forbid revokes a program host's token.
func (s *socket) forbid(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.programHosts, token)
}

func (s *socket) accept() {
	for {
		c, err := s.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}

		if err != nil { // probably out of file descriptors, which may be temporary
			s.programs.settings.Logger.Error("failed to accept program host connection", "error", err)
			if err := wait.Sleep(s.programs.ctx, 100*time.Millisecond); err != nil {
				return
			}
			continue
		}

		s.mu.Lock()
		s.fresh[c] = struct{}{}
		s.mu.Unlock()

		s.programs.wg.Go(func() { s.handle(c) })
	}
}

// handle passes a new connection to the program host that opened it, or closes it.
func (s *socket) handle(nc net.Conn) {
	err := s.receiveHello(nc)

	s.mu.Lock()
	delete(s.fresh, nc)
	s.mu.Unlock()

	if err != nil {
		_ = nc.Close()
		if s.programs.ctx.Err() == nil {
			s.programs.settings.Logger.Warn("rejected connection on program host socket", "error", err)
		}
	}
}

// receiveHello reads a connection's first message and passes the connection to its program host.
func (s *socket) receiveHello(nc net.Conn) error {
	if _, _, err := (peercred.Credentials{}).ServerHandshake(nc); err != nil {
		return err
	}
	if err := nc.SetReadDeadline(time.Now().Add(helloTimeout)); err != nil {
		return err
	}

	socketbuffer.Enlarge(nc)
	c := wire.NewPlainConn(nc, wire.Settings{})
	var m programhost.ToWorker
	if err := c.RecvValue(&m); err != nil {
		return fmt.Errorf("no hello received within %v: %w", helloTimeout, err)
	}
	if m.Hello == nil {
		return errors.New("first message is not a hello")
	}

	h := s.find(m.Hello.Token)
	if h == nil {
		return errors.New("invalid token in hello")
	}

	if err := nc.SetReadDeadline(time.Time{}); err != nil {
		return err
	}

	if m.Hello.SharedMemory {
		c.ShareMemory()
	}
	if m.Hello.LargeValues {
		c.ReadLargeValues()
	}
	if m.Hello.Notes {
		c.ReadNotes()
	}

	return h.accept(c, m.Hello)
}

// find returns the program host for token. It compares in constant time to prevent timing
// attacks.
func (s *socket) find(token string) (found *programHost) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for t, h := range s.programHosts {
		if subtle.ConstantTimeCompare([]byte(t), []byte(token)) == 1 {
			found = h
		}
	}
	return found
}

// isGone reports whether the socket has been removed. This happens when the worker's
// parent process is killed, and the worker exits soon after.
func (s *socket) isGone() bool {
	_, err := os.Lstat(s.path)
	return errors.Is(err, fs.ErrNotExist)
}

// close closes the connections that have not sent a hello and removes the directory.
func (s *socket) close() {
	_ = s.listener.Close()

	s.mu.Lock()
	for c := range s.fresh {
		_ = c.Close()
	}
	s.mu.Unlock()

	if err := s.remove(); err != nil {
		s.programs.settings.Logger.Warn("failed to remove program host socket directory", "path", s.dir, "error", err)
	}
}
