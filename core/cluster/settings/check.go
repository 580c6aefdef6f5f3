package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"syscall"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/plugins/graphplugin"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/security"
)

// Check returns all errors that would prevent a cluster from starting, sorted by line and
// including found, the errors from Load. If there are none, it returns notes for the
// user.
func (s *Settings) Check(ctx context.Context, found error) (notes []error, err error) {
	o, optionsErr := s.ClusterOptions()
	err = errors.Join(found, optionsErr)

	if incomplete := s.loaded.IsInvalid("distributed.comm.tls"); !incomplete {
		err = errors.Join(err, s.CheckCertificates(security.Client, security.Scheduler, security.Worker))
	} else if optionsErr == nil {
		optionsErr = err // the remaining checks need the certificates
	}

	if optionsErr == nil {
		python := graphplugin.New(graphplugin.Settings{}) // starts no process; needed for Python preloads
		o.Scheduler.GraphReader = python
		checkErr := s.dropCascadingErrors(err, cluster.Check(ctx, o))
		err = errors.Join(err, checkErr, python.Close(ctx))
	}

	if err != nil {
		return nil, err
	}

	jobs, err := cluster.CheckJobs(ctx, o)
	if err != nil {
		return nil, s.Explain(err)
	}

	memory, memoryErr := s.memoryNotes(o)
	ports, portsErr := s.portNotes(o)
	for _, note := range slices.Concat(jobs, memory, ports) {
		notes = append(notes, s.Explain(note))
	}
	for _, warning := range s.Warnings() {
		notes = append(notes, fmt.Errorf("warning: %w", warning))
	}
	return append(notes, s.PoolNotes()...), errors.Join(memoryErr, portsErr)
}

// dropCascadingErrors filters follow-on errors out of err. If there are earlier errors, it
// drops those that have no file position, because they concern defaults that replaced
// invalid values.
func (s *Settings) dropCascadingErrors(earlier, err error) error {
	if earlier == nil || err == nil {
		return err
	}

	var errs []error
	for _, e := range config.Split(s.Explain(err)) {
		if m, ok := errors.AsType[*config.Error](e); !ok || m.File != "" {
			errs = append(errs, e)
		}
	}
	return errors.Join(errs...)
}

// memoryNotes reports memory limits that exceed this machine's memory, individually or in total.
func (s *Settings) memoryNotes(o cluster.LocalOptions) (notes []error, err error) {
	keys := []string{"cluster.memory-limit"}
	limits := map[string]string{}
	if cluster.StartsHere(o.Manager) {
		limits[keys[0]] = o.MemoryLimit
	}

	for _, name := range slices.Sorted(maps.Keys(s.pools)) {
		p := s.pools[name]
		key := "pools." + name + ".memory-limit"
		keys = append(keys, key)
		if cluster.StartsHere(cmp.Or(p.Manager, o.Manager)) {
			limits[key] = p.MemoryLimit
		}
	}

	capacity := machine.LocalCapacity()
	for _, key := range keys {
		if limit, lowered, err := machine.MemoryLimit(limits[key], 1, capacity); err == nil && lowered {
			notes = append(notes, field.Errorf("%s is %s, which exceeds this machine's memory; workers are limited to %s",
				field.Name(key), limits[key], units.FormatBytes(limit)))
		}
	}

	workers, available, err := o.MemoryLimits()
	if err == nil && workers > available && available > 0 {
		notes = append(notes, field.Errorf("%s: worker memory limits total %s, but this machine has %s; lower them or start "+
			"fewer workers, or the system may kill workers",
			field.Name(s.firstSetKey(keys...)), units.FormatBytes(workers), units.FormatBytes(available)))
	}
	return notes, err
}

// portNotes reports ports that are currently in use.
func (s *Settings) portNotes(o cluster.LocalOptions) (notes []error, err error) {
	scheduler, err := o.SchedulerOptions()
	if err != nil {
		return nil, err
	}

	if address := scheduler.Listen[0]; inUse(address) {
		notes = append(notes, field.Errorf(
			"%s: %s is already in use; stop the other process before starting the cluster, or choose another port",
			field.Name(s.firstSetKey("cluster.scheduler-port", "cluster.host")), address))
	}
	if key := "cluster.dashboard-address"; s.loaded.IsSet(key) && inUse(scheduler.DashboardAddress) {
		notes = append(notes, field.Errorf("%s: %s is already in use; the dashboard will fall back to another port",
			field.Name(key), scheduler.DashboardAddress))
	}
	return notes, nil
}

// inUse reports whether address has a fixed port that another process is listening on.
func inUse(address string) bool {
	host, port, err := comm.SplitHostPort(address, comm.NoPort)
	if err != nil || port == 0 {
		return false
	}

	l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return errors.Is(err, syscall.EADDRINUSE)
	}
	return l.Close() != nil
}

// Print writes every key with its description, value and source.
func (s *Settings) Print(w io.Writer) error { return s.loaded.Print(w) }

// IsSet reports whether the user set key or a key under it.
func (s *Settings) IsSet(key string) bool { return s.loaded.IsSet(key) }

// ExplicitValues returns the values that the user set; see [config.Loaded.ExplicitValues].
func (s *Settings) ExplicitValues() map[string]string { return s.loaded.ExplicitValues() }
