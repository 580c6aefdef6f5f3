//go:build unix

package process

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"github.com/gdask/gdask/sdk/internal/childexit"
)

// maxErrorText limits how many bytes of stderr [Output] includes in an error.
const maxErrorText = 2000

// Output runs a command and returns its stdout. The command runs in its own process
// group, which is killed when ctx is done or the command exits, so that no children are
// left behind.
//
// A returned error includes the command's stderr. If the command failed to start or ctx
// is done, the error wraps the cause.
func Output(ctx context.Context, cmd *exec.Cmd) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	cmd.WaitDelay = outputTimeout
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	if err := ctx.Err(); err != nil {
		return nil, context.Cause(ctx)
	}
	if err := cmd.Start(); err != nil {
		return nil, withLimit(err)
	}

	exited := make(chan struct{})
	watcherDone := make(chan struct{})
	go func() {
		defer close(watcherDone)
		select {
		case <-ctx.Done():
			signalGroup(cmd.Process.Pid, os.Kill)
		case <-exited:
		}
	}()

	childexit.WaitWithoutReaping(cmd.Process.Pid) // the PID cannot be reused until the process is reaped
	close(exited)
	<-watcherDone
	signalGroup(cmd.Process.Pid, os.Kill)

	err := cmd.Wait()
	text := strings.TrimSpace(stderr.String())
	text = text[max(0, len(text)-maxErrorText):]

	switch {
	case err == nil:
		return stdout.Bytes(), nil
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	}

	if text != "" {
		err = fmt.Errorf("%w: %s", err, text)
	}

	return nil, err
}
