//go:build compatible

package compatibility_test

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/testing/testsignals"
)

// timeout is the timeout for events that should happen promptly. It allows for a machine
// that is busy with other tests.
const timeout = 5 * time.Minute

// process is a subprocess that runs in the background during a test.
type process struct {
	output string        // file that captures the output
	ended  chan struct{} // closed when the process exits
	err    error         // result of Wait
	stop   context.CancelFunc
}

// start starts a process. If it is still running when the test finishes, it is
// interrupted as if by Ctrl-C.
func start(t *testing.T, env []string, name string, args ...string) *process {
	t.Helper()

	ctx, cancel := context.WithCancel(context.Background())
	p := &process{output: filepath.Join(t.TempDir(), "output"), ended: make(chan struct{}), stop: cancel}
	file, err := os.Create(p.output)
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = env
	cmd.Dir = t.TempDir()
	cmd.Stdout = file
	cmd.Stderr = file
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = timeout

	if err := testsignals.Start(cmd); err != nil {
		t.Fatal(err)
	}

	go func() {
		defer close(p.ended)
		p.err = cmd.Wait()
		_ = file.Close() // only the subprocess writes to it
	}()

	t.Cleanup(func() {
		p.interrupt()
		if t.Failed() {
			t.Logf("%s %s printed:\n%s", name, strings.Join(args, " "), p.text())
		}
	})
	return p
}

func startCluster(t *testing.T, env []string, gdask string, args ...string) (address string) {
	t.Helper()
	return start(t, env, gdask, append(args, "--port=0", "--dashboard-address=none")...).says(t, "Scheduler at:")
}

// startWorker starts a worker with one thread, and waits until it has joined.
func startWorker(t *testing.T, env []string, gdask, address string, args ...string) *process {
	t.Helper()
	worker := start(t, env, gdask, append([]string{"worker", address, "--nthreads=1"}, args...)...)
	worker.says(t, "Worker at:")
	return worker
}

var usedPorts atomic.Int32

// freePort returns a port for a scheduler that is restarted. It is below the ephemeral range,
// so that no other socket gets it in between.
func freePort(t *testing.T) string {
	t.Helper()

	for range 100 {
		port := strconv.Itoa(18000 + int(usedPorts.Add(1)))
		listener, err := net.Listen("tcp", "127.0.0.1:"+port)
		if err == nil {
			_ = listener.Close()
			return port
		}
	}

	t.Fatal("no free port")
	return ""
}

// interrupt stops the process as if by Ctrl-C, and waits for it to exit.
func (p *process) interrupt() {
	p.stop()
	<-p.ended
}

// succeeds waits for the process to exit with code 0.
func (p *process) succeeds(t *testing.T) {
	t.Helper()
	select {
	case <-p.ended:
	case <-time.After(timeout):
		t.Fatal("timed out waiting for the process to exit")
	}

	if p.err != nil {
		t.Fatal(p.err)
	}
}

func (p *process) text() string {
	text, err := os.ReadFile(p.output)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// says waits for text to appear in the output and returns the rest of that line.
func (p *process) says(t *testing.T, text string) string {
	t.Helper()

	var rest string
	eventually(t, p.ended, func() bool {
		_, after, found := strings.Cut(p.text(), text)
		line, _, whole := strings.Cut(after, "\n")
		rest = strings.TrimSpace(line)
		return found && whole
	})
	return rest
}

// eventually polls until isTrue returns true. It fails the test on timeout or when ended
// is closed.
func eventually(t *testing.T, done <-chan struct{}, isTrue func() bool) {
	t.Helper()

	tick := time.NewTicker(50 * time.Millisecond)
	tooLate := time.After(timeout)
	defer tick.Stop()

	for !isTrue() {
		select {
		case <-tick.C:
		case <-done:
			if !isTrue() {
				t.Fatal("process exited before the condition was met")
			}
			return
		case <-tooLate:
			t.Fatal("timed out waiting for the condition")
		}
	}
}
