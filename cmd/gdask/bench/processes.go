package bench

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/gdask/gdask/cmd/gdask/childprocess"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/sysusage"
)

// processCluster is a `gdask scheduler`, two `gdask worker` commands, and a client.
type processCluster struct {
	scheduler *childprocess.Process
	workers   []*childprocess.Process
	client    *gdask.Client
	directory string // the scheduler's state directory; empty without a journal
}

// startProcesses starts a cluster whose workers have the given number of threads each.
func (r *benchmark) startProcesses(journal bool, threads int) (_ *processCluster, err error) {
	c := &processCluster{}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.close())
		}
	}()

	if journal {
		if c.directory, err = os.MkdirTemp("", "gdask-bench-"); err != nil {
			return nil, err
		}
	}

	command := childprocess.Command{Executable: r.Executable, Log: r.Log}
	if c.scheduler, err = command.Scheduler(r.ctx, c.directory); err != nil {
		return nil, err
	}

	for range 2 {
		w, err := command.Worker(r.ctx, c.scheduler.Address, threads)
		if err != nil {
			return nil, err
		}
		c.workers = append(c.workers, w)
	}

	if c.client, err = gdask.NewClient(r.ctx, c.scheduler.Address); err != nil {
		return nil, err
	}

	return c, c.client.WaitForWorkers(r.ctx, 2)
}

// withProcesses calls f with a new cluster, whose client is the benchmark's.
func (r *benchmark) withProcesses(journal bool, threads int, f func(*processCluster) error) error {
	c, err := r.startProcesses(journal, threads)
	if err != nil {
		return err
	}

	r.client = c.client
	err = f(c)
	return errors.Join(err, c.close())
}

func (c *processCluster) close() (err error) {
	if c.client != nil {
		err = c.client.Close()
	}

	for _, w := range c.workers {
		err = errors.Join(err, w.Stop())
	}

	if c.scheduler != nil {
		err = errors.Join(err, c.scheduler.Stop())
	}
	return errors.Join(err, os.RemoveAll(c.directory))
}

// settle waits until the scheduler has handled the client's messages and synced its journal.
func (c *processCluster) settle(ctx context.Context) error {
	f := noop.With(gdask.Options{Impure: true}).Submit(c.client, 0)
	defer f.Release()

	if _, err := f.Result(ctx); err != nil {
		return err
	}
	return c.sync(ctx)
}

// sync makes a request whose response waits for the journal.
func (c *processCluster) sync(ctx context.Context) error {
	return c.client.SetMetadata(ctx, time.Now().UnixNano(), "bench")
}

// schedulerCPU returns the CPU time that the scheduler has used, in seconds.
func (c *processCluster) schedulerCPU() (float64, error) {
	t, err := sysusage.CPUTime(c.scheduler.Pid())
	return t.Seconds(), err
}

// journalMB returns the total size of the files in the state directory.
func (c *processCluster) journalMB() (size float64) {
	_ = filepath.Walk(c.directory, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() { // compaction removes files at any time
			size += float64(info.Size()) / 1e6
		}
		return nil
	})
	return size
}
