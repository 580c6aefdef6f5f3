package connect

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/batch/store"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// backgroundName is the background cluster's name, as in `gdask stop background`.
const backgroundName = "background"

// The files in the background cluster's directory.
const (
	launchFile  = "launch"       // see launch
	startedFile = "cluster.json" // see startupInfo
	logFile     = "cluster.log"
	clusterLock = "cluster.lock" // held by the cluster's process
	commandLock = "command.lock" // held by a command while it probes, starts or replaces the cluster, or adds tasks
)

const (
	launchTimeout = 3 * time.Minute // longer than the cluster's own limit, whose error says more
	maxLaunches   = 20              // per minute and command
)

func (s *Session) path(name string) string { return filepath.Join(s.dir, name) }

func (s *Session) lock(ctx context.Context) (unlock func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, s.reconnectTimeout)
	defer cancel()

	stopWarning := logs.WhenSlow(slowResponse, func() {
		s.notef("waiting for another gdask command, whose process ID is in %s", s.path(commandLock))
	})
	defer stopWarning()

	return lockeddir.Lock(ctx, s.path(commandLock))
}

// readStartupInfo returns nil if the cluster has not started or has shut down.
func (s *Session) readStartupInfo() *startupInfo {
	b, err := os.ReadFile(s.path(startedFile))
	if err != nil {
		return nil
	}

	c := new(startupInfo)
	if err := json.Unmarshal(b, c); err != nil {
		return nil
	}
	return c
}

// explainVersion says how to replace a background cluster with another protocol version. That is the user's
// decision, because it interrupts the running tasks.
func (s *Session) explainVersion(version *wire.VersionError) error {
	c := s.readStartupInfo()
	if c == nil || version.Theirs > wire.ProtocolVersion {
		return fmt.Errorf("cannot use the background cluster: %w", version)
	}

	return fmt.Errorf("the background cluster has gdask protocol version %d, but this command has version %d; "+
		"its batches continue, and it exits when it is idle; to upgrade it now, run `kill %d` and repeat this command, "+
		"which keeps finished tasks and starts running ones again", version.Theirs, wire.ProtocolVersion, c.Pid)
}

// isAlive reports whether the cluster's process exists. The caller must hold the lock,
// since a probe looks like a cluster to other probes.
func (s *Session) isAlive(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithCancel(ctx)
	cancel() // makes Lock try once

	unlock, err := lockeddir.Lock(ctx, s.path(clusterLock))
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return true, nil
	}
	if err != nil {
		return false, err
	}

	unlock()
	return false, nil
}

// findRunning connects to the background cluster. It returns nil if that is not running.
// The caller must hold the lock.
func (s *Session) findRunning(ctx context.Context) (*link, error) {
	if alive, err := s.isAlive(ctx); !alive {
		return nil, err
	}

	c := s.readStartupInfo()
	if c == nil {
		return nil, lostError{fmt.Errorf("the background cluster is starting or stopping; see %s", s.path(logFile))}
	}

	l, err := s.dial(ctx, &c.File)
	return l, asLost(err)
}

// openBackground returns a link for a request that adds no tasks. It starts the cluster only
// if the stored batches cannot answer the request.
func (s *Session) openBackground(ctx context.Context, r *request) (*link, error) {
	if f := s.findPublished(); f != nil { // needs no lock, and so no space on the disk
		l, err := s.dial(ctx, f)
		return l, asLost(err)
	}

	if r.op == runtimesOp {
		return nil, &operate.Error{
			Code: operate.ExitNoCluster,
			Err: errors.New("no cluster is running on this machine to describe the runtime; " +
				"specify a scheduler address or start a cluster with `gdask`"),
		}
	}

	if !hasLaunchFile(s.dir) {
		return nil, &operate.Error{
			Code: operate.ExitNoCluster,
			Err: fmt.Errorf("no cluster is running on this machine, and %s has no "+
				"batches; submit one with `gdask submit`, or specify a scheduler address%s", s.dir, s.otherHosts()),
		}
	}

	if refusal := s.checkMayStart(); refusal != nil {
		return s.openElsewhere(ctx, r, refusal)
	}

	unlock, err := s.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()

	if l, err := s.findRunning(ctx); l != nil || err != nil {
		return l, err
	}

	saved, err := readLaunch(s.dir)
	if err != nil {
		return nil, err
	}

	stored, err := openStored(ctx, saved)
	if err != nil {
		return nil, err
	}

	busy, err := unfinished(ctx, stored.send, r.batches)
	switch {
	case err != nil:
		stored.close()
		return nil, err
	case r.op == batch.DeleteOp && hasStoppingJobs(ctx, stored.send): // only a cluster can see them end
	case r.op == batch.DeleteOp || (r.readsStored() && len(busy) == 0):
		return stored, nil
	case r.readsStored() && s.need == Read:
		s.notef("the background cluster is not running; to continue, run: gdask wait %s", busy[0])
		return stored, nil
	}

	stored.close()
	return s.launch(ctx, saved, "restarted the background cluster")
}

// openStored reads the batches of a cluster that is not running.
func openStored(ctx context.Context, l *launch) (*link, error) {
	c, err := store.Offline(ctx, l.BatchDirectory)
	send := func(ctx context.Context, op string, request []byte) ([]byte, error) {
		if op == batch.LiveOp { // no task is running
			return msgpack.Marshal(wire.LiveOutput{})
		}
		return c(ctx, op, request)
	}
	return &link{send: send, close: func() {}, stored: true}, err
}

// unfinished returns the names or numbers of the given batches, or of all, that have not settled.
func unfinished(ctx context.Context, c batch.Client, batches []string) (names []string, err error) {
	all, err := c.List(ctx, batch.ListRequest{Batches: batches})
	for _, b := range all {
		if b.Settled() {
			continue
		}

		if b.Named {
			names = append(names, b.Name)
		} else {
			names = append(names, fmt.Sprint(b.Number))
		}
	}
	return names, err
}

func hasStoppingJobs(ctx context.Context, c batch.Client) bool {
	all, _ := c.List(ctx, batch.ListRequest{}) // the caller has just done so
	return slices.ContainsFunc(all, func(b batch.Summary) bool { return b.Stopping > 0 })
}

// launch starts the cluster and connects to it. The caller must hold the lock.
func (s *Session) launch(ctx context.Context, l *launch, announcement string) (*link, error) {
	l.AwaitsChange = s.willChange

	s.launches = slices.DeleteFunc(s.launches, func(t time.Time) bool { return time.Since(t) > time.Minute })
	s.launches = append(s.launches, time.Now())
	if len(s.launches) > maxLaunches {
		return nil, fmt.Errorf("the background cluster exited %d times within a minute; see %s",
			maxLaunches, s.path(logFile))
	}

	saveErr := l.save(s.dir)
	removeErr := os.RemoveAll(s.path(startedFile))
	if err := errors.Join(saveErr, removeErr); err != nil {
		return nil, err
	}

	rotateLog(s.path(logFile))
	log, err := os.OpenFile(s.path(logFile), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }()

	heading := "--- " + time.Now().Format(time.RFC3339Nano) + "\n"
	_, _ = log.WriteString(heading) // the cluster can run without a log

	cmd, err := s.command(l)
	if err == nil {
		cmd.Stdout = log
		cmd.Stderr = log
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("cannot start the background cluster: %w", err)
	}

	limit := launchTimeout + s.setupTime()
	waitCtx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("not ready after %v", limit))
	defer cancel()

	// Nothing waits for this goroutine, because the cluster may outlive this process.
	exit := make(chan error, 1)
	go func() {
		exit <- cmd.Wait()
		cancel()
	}()

	for wait.Sleep(waitCtx, 2*time.Millisecond) == nil {
		if c := s.readStartupInfo(); c != nil {
			_, _ = fmt.Fprintln(s.flags.program.Err, announcement, c.Description)
			if c.Origin.Job != "" {
				s.removeExpiredJobs(ctx)
			}

			l, err := s.dial(ctx, &c.File)
			return l, asLost(err)
		}
	}

	// The cluster did not become ready. Prefer the error that it logged.
	text, _ := os.ReadFile(s.path(logFile))
	_, output, _ := strings.Cut(string(text), heading)
	if _, message, ok := strings.Cut("\n"+output, "\nError: "); ok {
		return nil, fmt.Errorf("cannot start the background cluster: %s", strings.TrimSpace(message))
	}

	select {
	case err = <-exit:
		return nil, lostError{fmt.Errorf("the background cluster exited during startup (%w); see %s",
			cmp.Or(err, errors.New("exit status 0")), s.path(logFile))}
	default:
		return nil, fmt.Errorf("start the background cluster: %w; see %s", context.Cause(waitCtx), s.path(logFile))
	}
}

// command returns the cluster's command line.
func (s *Session) command(l *launch) (*exec.Cmd, error) {
	path, err := os.Executable()
	if err != nil {
		return nil, err
	}

	cmd := exec.Command(path, "--"+BackgroundFlag, s.dir) //nolint:noctx // the cluster outlives this process
	cmd.Dir = s.dir
	if info, err := os.Stat(l.Directory); err == nil && info.IsDir() {
		cmd.Dir = l.Directory
	}

	// The session and job are the current ones, and the configuration is the saved one.
	environ := append(withoutPrefixes(s.flags.program.Sources().Env, configVariables), l.Environ...)

	// Logout removes the runtime directory, and l.Files includes $GDASK_CONFIG.
	environ = withoutPrefixes(environ, []string{"XDG_RUNTIME_DIR=", "GDASK_CONFIG="})
	cmd.Env = process.FullEnvironment(environ, map[string]string{"PWD": cmd.Dir})

	detach(cmd)
	return cmd, nil
}

// abbreviateNames lists the first few names.
func abbreviateNames(names []string) string {
	const limit = 5
	if len(names) > limit {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
	}
	return strings.Join(names, ", ")
}
