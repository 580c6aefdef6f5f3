package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/worker"
)

// workerPlan describes the workers requested by the `gdask worker` flags.
type workerPlan struct {
	class   string
	workers []worker.StartOptions
}

// plan validates the flags and builds the options for each worker.
func (o *workerCommandFlags) plan(s *settings.Settings, address string, l hclog.Logger) (*workerPlan, error) {
	m := machine.LocalCapacity()
	n, threads, err := o.counts(m.Cores)
	if err != nil {
		return nil, err
	}

	p := &workerPlan{class: cluster.WorkerClass(s.Options.WorkerClass)}
	if err := o.setClass(p, n); err != nil {
		return nil, err
	}

	if err := o.checkAddresses(s, n); err != nil {
		return nil, err
	}

	start, err := o.startOptions(s, address, n, threads, m, l)
	if err != nil {
		return nil, err
	}

	ports, err := assignPorts(o.ports.worker, o.ports.nanny, n)
	if err != nil {
		return nil, err
	}

	for i := range n {
		w := start
		if n > 1 && o.name != "" {
			w.Name = fmt.Sprintf("%s-%d", o.name, i)
		}

		if w.ListenAddress, err = o.listenAddress(s, address, ports[i].worker); err != nil {
			return nil, err
		}

		if ports[i].nanny != "" {
			if w.NannyListen, err = o.listenAddress(s, address, ports[i].nanny); err != nil {
				return nil, err
			}
		}
		p.workers = append(p.workers, w)
	}

	return p, nil
}

// counts returns the number of workers and the number of threads per worker.
func (o *workerCommandFlags) counts(cores int) (workers, threads int, err error) {
	if o.threads < 0 {
		return 0, 0, usagef("invalid --nthreads %d: must be at least 1, or 0 for the worker's share of the cores",
			o.threads)
	}

	threads = o.threads
	if o.workers == "auto" {
		c, err := machine.WorkersFor(cores, 0, threads, true)
		return c.Workers, c.Threads, err
	}

	if workers, err = strconv.Atoi(o.workers); err != nil {
		return 0, 0, usagef("invalid --nworkers %q: must be a number or auto", o.workers)
	}

	if workers < 0 {
		workers += cores + 1
	}

	if workers < 1 {
		return 0, 0, usagef("--nworkers %s leaves no workers on a machine with %d cores; use at least 1, or auto",
			o.workers, cores)
	}

	if threads == 0 {
		threads = max(1, cores/workers)
	}

	return workers, threads, nil
}

// setClass chooses the worker class for n workers.
func (o *workerCommandFlags) setClass(p *workerPlan, n int) error {
	withoutNanny := o.noNanny || !o.nanny
	switch {
	case withoutNanny && n > 1:
		return usagef("--no-nanny runs a single worker in this process, but --nworkers is %d; remove one of the flags", n)
	case withoutNanny && p.class != "" && p.class != worker.Threadpool:
		return usagef(
			"--no-nanny runs the worker in this process, but worker class %q uses separate processes; remove one of the flags",
			p.class)
	case withoutNanny:
		p.class = worker.Threadpool
	case p.class == "":
		p.class = worker.Subprocess
	}

	return nil
}

// startOptions returns the options shared by all workers.
func (o *workerCommandFlags) startOptions(
	s *settings.Settings, address string, n, threads int, m machine.Capacity, l hclog.Logger,
) (worker.StartOptions, error) {
	memory, lowered, err := machine.MemoryLimitByThreads(s.Options.MemoryLimit, n, threads, m)
	if err != nil {
		return worker.StartOptions{}, err
	}
	if lowered {
		machine.WarnIfLowered(l, s.Options.MemoryLimit, memory)
	}
	m.WarnIfOvercommitted(l, int64(n)*memory)

	options := s.Options.Worker
	timeout, err := o.deathTimeout()
	if err != nil {
		return worker.StartOptions{}, err
	}

	options.DeathTimeout = cmp.Or(timeout, options.DeathTimeout)
	options.DashboardAddress = cmp.Or(o.dashboard, options.DashboardAddress)
	if o.noDashboard {
		options.DashboardAddress = ""
	}

	return worker.StartOptions{
		Scheduler:      address,
		Name:           o.name,
		NThreads:       threads,
		MemoryLimit:    memory,
		ContactAddress: o.contact,
		Options:        options,
	}, nil
}

// listenAddress returns the listen address of a worker or nanny, given its port or port range.
func (o *workerCommandFlags) listenAddress(s *settings.Settings, scheduler, port string) (string, error) {
	if o.listen != "" {
		return o.listen, nil
	}

	// Without an address, the worker would choose one with the scheduler's protocol.
	protocol := comm.SchemeName(s.Options.Protocol)
	if builtin, err := cluster.Transports(); err == nil && o.hasProtocol && !slices.Contains(builtin.Schemes(), protocol) &&
		protocol != comm.SchemeName(scheduler) {
		port = cmp.Or(port, "0")
	}

	address, err := s.Options.WorkerAddress(scheduler, port)
	if err != nil {
		return "", usagef("%v", err)
	}
	return address, nil
}
