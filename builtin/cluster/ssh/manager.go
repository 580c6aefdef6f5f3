// Package ssh implements the built-in cluster manager that starts workers on remote hosts
// over SSH, like Dask's SSHCluster:
//
//	cluster: {manager: ssh, host: 0.0.0.0, n-workers: 4}
//	plugins: {cluster: {ssh: {config: {hosts: [node1, node2]}}}}
//
// It runs the ssh command, so aliases, keys, agents and jump hosts from ~/.ssh/config
// apply. Any setup in which "ssh node1" logs in without a prompt will work. Settings
// meant for other uses of a host, such as RemoteCommand and LocalForward, are ignored.
// Hosts need only an SSH server: each build of this program is copied once to
// ~/.cache/gdask/programs. Hosts on a different platform require the builds or executable
// option.
//
// A worker lives only as long as the connection that started it, so workers exit when
// this program exits for any reason. Likewise, if the manager runs as a plugin process,
// its jobs exit with it, and a restarted plugin does not list them.
package ssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// Name is the manager's name in configuration.
const Name = "ssh"

// New returns the manager's class.
func New() *clustermanager.Class {
	return clustermanager.New(Name, newManager, clustermanager.Version("1.0.0"))
}

type manager struct {
	clustermanager.JobTable[*job]
	config config
	client client
	output io.Writer
	log    hclog.Logger
	hosts  map[string]*host // by name; guarded by the table's lock
}

var (
	_ clustermanager.LogReader     = (*manager)(nil)
	_ clustermanager.Watcher       = (*manager)(nil)
	_ clustermanager.OutputPrinter = (*manager)(nil)
	_ clustermanager.Closer        = (*manager)(nil)
)

func newManager(c *config) (*manager, error) {
	options, optionsErr := c.options()
	if err := errors.Join(c.check(), optionsErr); err != nil {
		return nil, err
	}

	return &manager{
		config: *c,
		client: client{options},
		output: io.Discard,
		log:    hclog.NewNullLogger(),
		hosts:  map[string]*host{},
	}, nil
}

// PrintTo implements clustermanager.OutputPrinter.
func (m *manager) PrintTo(out io.Writer) {
	m.output = out
	m.log = hclog.New(&hclog.LoggerOptions{Output: out, JSONFormat: true})
}

// Submit implements clustermanager.Manager.
func (m *manager) Submit(_ context.Context, pool clustermanager.Pool, jobs []clustermanager.Job) error {
	if len(pool.Command) == 0 {
		return fmt.Errorf("pool %s has no command", pool.ID)
	}
	if _, err := exec.LookPath("ssh"); err != nil {
		return errNoProgram
	}

	settings, err := m.config.settingsOf(pool.Name)
	if err != nil {
		return err
	}

	return m.Start(pool.ID, jobs, func(j clustermanager.Job) (*job, error) { //nolint:contextcheck // a job outlives the call
		started := &job{
			pool:          pool,
			job:           j,
			executable:    settings.Executable,
			hosts:         m.listHosts(settings.Hosts),
			stopRequested: make(chan struct{}, 1),
			done:          make(chan struct{}),
			status:        clustermanager.JobStatus{State: clustermanager.Starting},
		}
		started.start, started.cancel = context.WithCancel(context.Background())
		go m.run(started) // Close waits for it
		return started, nil
	})
}

// listHosts returns the named hosts. The caller must hold the lock.
func (m *manager) listHosts(names []string) []*host {
	list := make([]*host, len(names))
	for i, name := range names {
		if m.hosts[name] == nil {
			m.hosts[name] = newHost(name)
		}
		list[i] = m.hosts[name]
	}
	return list
}
