package cluster

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

func (o *LocalOptions) checkMemory() error {
	if memory := o.Worker.Memory; memory != nil {
		if err := memory.Check(); err != nil {
			return fmt.Errorf("cluster: %w", field.Within("Worker", err))
		}
	}
	return nil
}

// logger returns the cluster's logger, or the default.
func (o *LocalOptions) logger() hclog.Logger {
	if o.Logger != nil {
		return o.Logger
	}
	return logs.NewOutput(hclog.LoggerOptions{Name: "gdask", Level: hclog.Warn, Output: os.Stderr})
}

// SchedulerOptions returns the scheduler's options, for programs that start a scheduler
// without workers. Listen is set to the address derived from Host, Interface,
// SchedulerPort and Protocol. The stages for Admission have no plugin yet: replace them with
// those of [plugins.NewAdmissionPlugins].
func (o LocalOptions) SchedulerOptions() (scheduler.Options, error) {
	for _, name := range o.Admission { // so that they cannot be left out by accident
		o.Scheduler.Admission = append(slices.Clip(o.Scheduler.Admission), admission.Stage{Name: name})
	}

	o.shareSecurity()
	err := o.setAddress(false)
	return o.Scheduler, err
}

// shareSecurity copies Security to the scheduler and worker options.
func (o *LocalOptions) shareSecurity() {
	o.Security = o.Security.WithEnvironment(os.Getenv) // worker processes do not inherit the environment variable
	o.Scheduler.Security = o.Security
	o.Worker.Security = o.Security.ForWorkers()
}

// WorkerClass returns the canonical form of a worker class or a list of them, resolving Dask
// aliases such as Nanny.
func WorkerClass(name string) string {
	names := plugins.SplitClasses(name)
	for i, entry := range names {
		names[i] = cmp.Or(hosting.Aliases()[entry], entry)
	}
	return strings.Join(names, ",")
}

// JoinClasses returns the list of the worker classes that a user has named in the configuration.
// Only Dask's names, such as Nanny, and Python import paths keep their uppercase letters.
func JoinClasses(names []string) string {
	names = plugins.SplitClasses(strings.Join(names, ","))
	for i, name := range names {
		_, isAlias := hosting.Aliases()[name]
		if !isAlias && ManagerOf(name) == "" && !strings.ContainsAny(name, ".:") {
			names[i] = strings.ToLower(name)
		}
	}
	return strings.Join(names, ",")
}

// chooseClass returns the worker class for a pool.
func (o *LocalOptions) chooseClass(p *PoolOptions) (string, error) {
	class := WorkerClass(cmp.Or(p.WorkerClass, o.WorkerClass))
	if err := catalog.CheckClassList(class); err != nil {
		return "", field.Errorf("cluster: %s: %w", p.field("WorkerClass"), err)
	}

	// Dask's documentation lists cluster types and worker classes together.
	for _, name := range plugins.SplitClasses(class) {
		if manager := ManagerOf(name); manager != "" {
			return "", field.Errorf("cluster: %s is %s, which is a cluster type, not a worker class; set %s to %q",
				p.field("WorkerClass"), name, p.field("Manager"), manager)
		}
	}

	switch {
	case o.Processes == nil:
		return cmp.Or(class, worker.Subprocess), nil
	case *o.Processes && (class == "" || class == worker.Threadpool):
		return worker.Subprocess, nil
	case *o.Processes:
		return class, nil
	case class == "" || class == worker.Threadpool:
		return worker.Threadpool, nil
	}

	return "", field.Errorf("cluster: %s conflicts with worker class %q, which requires separate processes; "+
		"remove it, or set %s to %q",
		field.Name("Processes"), class, p.field("WorkerClass"), worker.Threadpool)
}

// ManagerOf returns the cluster manager that corresponds to a Dask cluster class, such as
// "subprocess" for SubprocessCluster. It returns "" if name is not a known cluster class.
func ManagerOf(name string) string {
	switch name[strings.LastIndexByte(name, '.')+1:] {
	case "LocalCluster":
		return localManagerName
	case "SubprocessCluster":
		return subprocessManagerName
	case "SSHCluster":
		return "ssh"
	case "SLURMCluster":
		return "slurm"
	case "KubeCluster":
		return "kubernetes"
	}
	return ""
}

// checkBlocked reports blocked handlers that do not exist on workers or nannies. The
// scheduler validates its own list.
func (o *LocalOptions) checkBlocked() error {
	if err := hook.CheckBlocked("Worker", o.Worker.BlockedHandlers); err != nil {
		return field.Errorf("cluster: %s: %w", field.Name("Worker.BlockedHandlers"), err)
	}
	if err := hook.CheckBlocked("Nanny", o.Plugins.Nanny.BlockedHandlers); err != nil {
		return field.Errorf("cluster: %s: %w", field.Name("Plugins.Nanny.BlockedHandlers"), err)
	}
	return nil
}

// ReplaceDeprecated moves the values of deprecated options to their replacements, as
// [Local] does. For each one, it calls warn with the option's name and a message for the
// user.
func (o *LocalOptions) ReplaceDeprecated(warn func(option field.Name, advice error)) error {
	conflict := func(old, replacement field.Name) error {
		return field.Errorf("cluster: deprecated option %s conflicts with %s; remove the deprecated option", old, replacement)
	}

	const (
		ip        field.Name = "IP"
		port      field.Name = "DiagnosticsPort"
		start     field.Name = "Start"
		dashboard field.Name = "Dashboard"
	)

	if o.IP != "" {
		if o.Host != "" && o.Host != o.IP {
			return conflict(ip, "Host")
		}
		warn(ip, field.Errorf("%s is deprecated; use %s", ip, field.Name("Host")))
		o.Host = o.IP
		o.IP = ""
	}

	if o.DiagnosticsPort != 0 {
		if o.Scheduler.DashboardAddress != "" {
			return conflict(port, "Scheduler.DashboardAddress")
		}
		warn(port, field.Errorf("%s is deprecated; use %s", port, field.Name("Scheduler.DashboardAddress")))
		o.Scheduler.DashboardAddress = ":" + strconv.Itoa(o.DiagnosticsPort)
		o.DiagnosticsPort = 0
	}

	if o.Start != nil {
		warn(start, field.Errorf("%s is deprecated and has no effect: a cluster always starts", start))
		o.Start = nil
	}

	if o.Dashboard != nil {
		warn(dashboard, field.Errorf("%s is deprecated; use %s, or %s for the scheduler's dashboard",
			dashboard, field.Name("Worker.DashboardAddress"), field.Name("Scheduler.DashboardAddress")))
		if *o.Dashboard {
			o.Worker.DashboardAddress = cmp.Or(o.Worker.DashboardAddress, "127.0.0.1:0")
		} else {
			o.Worker.DashboardAddress = ""
		}
		o.Dashboard = nil
	}

	return nil
}
