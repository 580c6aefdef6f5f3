// Package subprocess implements the built-in cluster manager that runs worker jobs as
// local processes. It uses only the SDK and serves as an example for other managers.
package subprocess

import (
	"context"
	"fmt"
	"io"
	"os/exec"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// Name is the manager's name in configuration.
const Name = "subprocess"

// New returns the manager's class.
func New() *clustermanager.Class {
	return clustermanager.New(Name, func(*struct{}) (*manager, error) { return newManager(), nil },
		clustermanager.Version("1.0.0"))
}

type manager struct {
	clustermanager.JobTable[*clustermanager.Process]
	output io.Writer
}

var (
	_ clustermanager.Checker       = (*manager)(nil)
	_ clustermanager.LogReader     = (*manager)(nil)
	_ clustermanager.Watcher       = (*manager)(nil)
	_ clustermanager.OutputPrinter = (*manager)(nil)
	_ clustermanager.Closer        = (*manager)(nil)
)

func newManager() *manager { return &manager{output: io.Discard} }

// PrintTo implements clustermanager.OutputPrinter.
func (m *manager) PrintTo(out io.Writer) { m.output = out }

// Check implements clustermanager.Checker.
func (m *manager) Check(_ context.Context, pool clustermanager.Pool) error {
	if len(pool.Command) == 0 {
		return fmt.Errorf("pool %s has no command", pool.ID)
	}
	_, err := exec.LookPath(pool.Command[0])
	return err
}

// Submit implements clustermanager.Manager.
func (m *manager) Submit(ctx context.Context, pool clustermanager.Pool, jobs []clustermanager.Job) error {
	if err := m.Check(ctx, pool); err != nil {
		return err
	}

	return m.Start(pool.ID, jobs, func(j clustermanager.Job) (*clustermanager.Process, error) {
		p, err := clustermanager.StartProcess(pool, j, m.output)
		if err != nil {
			return p, err
		}

		go func() { // Close waits for the process
			<-p.Done()
			m.Notify()
		}()
		return p, nil
	})
}
