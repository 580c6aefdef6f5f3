//go:build unix

package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testgate"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/worker"
)

var saveFile = gdask.Func[any]("clustertest.save-file", func(path string) error { return os.WriteFile(path, nil, 0o600) })

// saveLater leaves the work to tasks of its own.
var saveLater = gdask.Func[any]("clustertest.save-later", func(ctx context.Context, dir string) error {
	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return err
	}

	for i := range savedFiles {
		gdask.FireAndForget(saveFile.Submit(c, filepath.Join(dir, fmt.Sprint(i))))
	}
	return c.Close()
})

const savedFiles = 200

func expectSaved(t *testing.T, dir string) {
	t.Helper()
	if files, err := os.ReadDir(dir); len(files) != savedFiles {
		t.Errorf("%d of %d files were saved: %v", len(files), savedFiles, err)
	}
}

func oneThread() LocalOptions {
	o := LocalOptions{Workers: 1, Threads: 1, WorkerClass: worker.Threadpool}
	o.Scheduler.DashboardAddress = "none"
	return withProfile(o)
}

func ownClient(t *testing.T) *gdask.Client {
	t.Helper()
	c, err := gdask.NewClient(t.Context(), oneThread())
	succeed(t, err)
	return c
}

func TestClose_FinishesFireAndForget(t *testing.T) {
	t.Run("client", func(t *testing.T) {
		c, dir := ownClient(t), t.TempDir()
		gdask.FireAndForget(saveLater.Submit(c, dir))
		succeed(t, c.Close())
		expectSaved(t, dir)
	})

	t.Run("subprocess with an open client", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
		defer cancel()

		c, client := startedSubprocess(ctx, t, LocalOptions{Workers: 1}, 0)
		dir := t.TempDir()
		gdask.FireAndForget(saveLater.Submit(client, dir))
		succeed(t, c.Close())
		expectSaved(t, dir)
	})
}

func TestClose_IgnoresOtherTasks(t *testing.T) {
	c, gate := ownClient(t), testgate.New(t)
	f := heldStamp.Submit(c, 1, gate.Address())
	defer f.Release()

	gate.Await(t)
	succeed(t, c.Close())
}

func TestClose_ReportsTasksThatCannotRun(t *testing.T) {
	c := ownClient(t)
	gdask.FireAndForget(stamp.Submit(c.Annotate(gdask.Options{Resources: map[string]float64{"GPU": 1}}), 1))

	err := fmt.Sprint(c.Close())
	if !strings.HasPrefix(err, "dropping 1 fire-and-forget task: ") || !strings.Contains(err, "GPU") {
		t.Errorf("got %s", err)
	}
}

func TestShutdown_SkipsFireAndForget(t *testing.T) {
	c, gate := ownClient(t), testgate.New(t)
	gdask.FireAndForget(heldStamp.Submit(c, 1, gate.Address()))

	gate.Await(t)
	succeed(t, c.Admin().Shutdown(t.Context()))
}

// forgetAndReturn is a program that closes nothing. Its arguments are a directory, and the address of a gate if it is to fail.
func forgetAndReturn(ctx context.Context) error {
	c, err := gdask.NewClient(ctx, oneThread())
	if err != nil {
		return err
	}

	if len(os.Args) > 2 {
		gdask.FireAndForget(heldStamp.Submit(c, 1, os.Args[2]))
		return errors.New("failing")
	}
	gdask.FireAndForget(saveLater.Submit(c, os.Args[1]))
	return nil
}

func TestMain_FinishesFireAndForgetUnlessItFails(t *testing.T) {
	run := func(args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
		cmd.Env = append(os.Environ(), mainEnv+"=forget")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}

	dir := t.TempDir()
	if out, err := run(dir); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	expectSaved(t, dir)

	out, err := run(dir, testgate.New(t).Address())
	if err == nil || !strings.Contains(out, "gdask: dropping 1 fire-and-forget task: the program failed\n") {
		t.Errorf("%v: %s", err, out)
	}
}
