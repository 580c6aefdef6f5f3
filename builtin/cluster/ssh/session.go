package ssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/shellquote"
)

const (
	// responseTimeout limits how long a host may take to log in and reply.
	responseTimeout = 30 * time.Second

	// writeTimeout limits how long a write to the connection may block.
	writeTimeout = time.Minute

	// outputTimeout is how long to keep reading output after a job exits. Leftover
	// processes may hold the connection open.
	outputTimeout = 2 * time.Second

	// maxReplies exceeds the number of unread replies that a session can have.
	maxReplies = 8

	// maxStrayLines is the number of non-reply lines kept.
	maxStrayLines = 8
)

// ownOptions returns the ssh options that a session needs. The user's options come first
// and take precedence.
func ownOptions() []string {
	settings := []string{
		"BatchMode=yes", "LogLevel=ERROR", "ConnectTimeout=10", "ServerAliveInterval=10", "ServerAliveCountMax=3",

		// Reuse the user's shared connection, but never become the master.
		"ControlMaster=no", "ClearAllForwardings=yes",

		// Clients before OpenSSH 8.7 lack some of the options below. Ignoring all unknown options is
		// safe, because the user's configuration already works with "ssh HOST".
		"IgnoreUnknown=*",

		// Override interactive settings from ~/.ssh/config that would run something other
		// than the job or consume its input.
		"RemoteCommand=none", "SessionType=default", "StdinNull=no",
		"ForkAfterAuthentication=no", "PermitLocalCommand=no", "Tunnel=no",

		// A worker may print nothing for hours.
		"ChannelTimeout=none",
	}

	options := []string{"-T", "-x", "-a"}
	for _, o := range settings {
		options = append(options, "-o", o)
	}
	return options
}

// environment returns the environment for ssh. A jump host uses a separate ssh process
// that does not inherit the options. It must not prompt on the terminal or in a window:
// startup would hang for no visible reason, with one prompt per worker.
func environment() []string {
	return process.FullEnvironment(os.Environ(), map[string]string{
		"SSH_ASKPASS_REQUIRE": "never",
		"SSH_ASKPASS":         "false", // clients before OpenSSH 8.4 support only this one
	})
}

// client starts sessions.
type client struct {
	options []string // the user's ssh options
}

// command returns a command line that the user can run to test the same connection.
func (c client) command(host string) string {
	port, name := destination(host)
	words := slices.Concat([]string{"ssh"}, c.options, port, []string{name})
	return shellquote.Join(words)
}

// addressURL matches a URL with an IPv6 address, which ssh does not accept.
var addressURL = lazyregexp.New(`^ssh://([^/@]*@)?\[([^]]+)\](?::([0-9]+))?/?$`)

// destination returns the ssh destination for a host, and the port arguments if the port
// cannot be part of it.
func destination(host string) (port []string, name string) {
	m := addressURL().FindStringSubmatch(host)
	if m == nil {
		return nil, host
	}
	if m[3] != "" {
		port = []string{"-p", m[3]}
	}
	return port, m[1] + m[2]
}

// session is a shell on a remote host. It lives as long as its connection.
type session struct {
	process *process.Process
	input   *os.File
	replies chan string // closed when the session terminates
	working atomic.Bool // output now comes from the job, not just from ssh

	mu    sync.Mutex // guards stray
	stray []string   // most recent non-reply lines
}

// open starts a session. logger and printLines receive the output of the job that it will run.
func (c client) open(host string, logger hclog.Logger, printLines func([]string)) (*session, error) {
	path, err := exec.LookPath("ssh")
	if err != nil {
		return nil, errNoProgram
	}

	r, w, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("creating pipe to ssh: %w", err)
	}
	defer func() { _ = r.Close() }()

	port, name := destination(host)
	s := &session{input: w, replies: make(chan string, maxReplies)}
	s.process, err = process.Start(process.Command{
		Name:            "ssh " + host,
		Path:            path,
		Args:            slices.Concat(c.options, ownOptions(), port, []string{"--", name, remoteShell}),
		Env:             environment(),
		WithoutTerminal: true,
		Stdin:           r,
		Stdout:          s.readReplies,
		Logger:          logger,
		Print: func(lines []string) {
			if s.working.Load() {
				printLines(lines)
			}
		},
	})
	if err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return s, nil
}

var errNoProgram = errors.New("ssh not found; install the OpenSSH client")

// readReplies reads ssh's stdout.
func (s *session) readReplies(out io.Reader) {
	defer close(s.replies)

	process.ReadOutput(out, hclog.NewNullLogger(), func(lines []string) {
		for _, line := range lines {
			if reply, ok := strings.CutPrefix(line, replyPrefix); ok {
				select {
				case s.replies <- reply:
				default: // drop unsolicited replies
				}
				continue
			}

			if line == "" {
				continue
			}

			s.mu.Lock()
			s.stray = append(s.stray[max(0, len(s.stray)-maxStrayLines+1):], line)
			s.mu.Unlock()
		}
	})
}

// send runs a line in the remote shell.
func (s *session) send(line string) error {
	_ = s.input.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := io.WriteString(s.input, line+"\n")
	return err
}

// query runs a line in the remote shell and returns its reply.
func (s *session) query(ctx context.Context, line string) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, responseTimeout, fmt.Errorf("no response within %v", responseTimeout))
	defer cancel()
	_ = s.send(line) // a broken connection terminates the session
	return s.reply(ctx)
}

func (s *session) reply(ctx context.Context) (string, error) {
	select {
	case reply, ok := <-s.replies:
		if !ok {
			return "", s.failure()
		}
		return reply, nil
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// failure returns an error explaining why the session terminated.
func (s *session) failure() error {
	s.close()

	s.mu.Lock()
	defer s.mu.Unlock()

	lines := append(s.process.LastLines(), s.stray...)
	if len(lines) == 0 {
		return fmt.Errorf("ssh exited with %v", s.process.Exit())
	}

	for i, line := range lines {
		lines[i] = strings.TrimSuffix(line, ".")
	}
	return sshError(lines)
}

// sshError holds the last lines printed by ssh or the login shell.
type sshError []string

func (e sshError) Error() string { return strings.Join(e, "; ") }

// close terminates the session and everything running in it.
func (s *session) close() {
	_ = s.input.Close()
	select {
	case <-s.process.Done():
	case <-time.After(outputTimeout):
		s.process.Kill()
		<-s.process.Done()
	}
}
