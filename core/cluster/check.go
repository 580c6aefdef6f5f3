package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/requests/usercode"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/security"
)

// Check returns the errors that would prevent [Local] from starting a cluster with these
// options, and reports missing preloads. It runs each plugin briefly to validate its
// configuration and leaves nothing running. It does not check whether the addresses are
// already in use.
func Check(ctx context.Context, o LocalOptions) error {
	set, err := unappliedPlugins(o) //nolint:contextcheck // requests carry their own contexts
	if err != nil {
		return err
	}

	classes := set.classes.(*plugins.WorkerClasses)
	managers := set.managers.(*plugins.ClusterManagers)

	var errs []error
	check := func(option field.Name, err error) { errs = append(errs, classConfigErrors(option, err)...) }
	errs = append(errs, set.checkAddresses()...)
	errs = append(errs, set.checkMachine(ctx)...)
	errs = append(errs, set.checkPreloads(ctx)...)

	settings := set.options.Plugins
	inUse := map[string]bool{}
	for i, err := range set.resolveClasses(ctx) {
		s := &set.pools[i]
		if err == nil {
			err = set.checkClass(ctx, s)
		}

		errs = append(errs, err)
		for _, name := range plugins.SplitClasses(s.WorkerClass) {
			inUse[name] = true
		}
		if _, configured := settings.Managers[s.Manager]; !configured && !s.isLocal() {
			check(s.field("Manager"), managers.Validate(ctx, s.Manager))
		}
	}

	for _, name := range slices.Sorted(maps.Keys(settings.Classes)) {
		if !inUse[name] { // otherwise the settings may be complete only with a pool's
			check(classOption(name), classes.Validate(ctx, name))
		}
	}

	for _, name := range slices.Sorted(maps.Keys(settings.Protocols)) {
		check(field.Name("Plugins.Protocols["+name+"]"), classes.CommPlugins().Validate(ctx, name))
	}

	for _, name := range slices.Sorted(maps.Keys(settings.Managers)) {
		check(field.Name("Plugins.Managers["+name+"]"), managers.Validate(ctx, name))
	}

	for _, name := range slices.Sorted(maps.Keys(settings.Admission)) {
		check(field.Name("Plugins.Admission["+name+"]"), set.admission.Validate(ctx, name))
	}

	for _, name := range o.Admission {
		if _, configured := settings.Admission[name]; !configured {
			check("Admission", set.admission.Validate(ctx, name))
		}
	}

	// Pools may share a class, so the same error can occur more than once.
	reported := map[string]bool{}
	errs = slices.DeleteFunc(errs, func(err error) bool {
		text := fmt.Sprint(err)
		repeated := reported[text]
		reported[text] = true
		return repeated
	})

	errs = append(errs, set.close(ctx))
	return errors.Join(errs...)
}

// unappliedPlugins returns the plugins of a plan that is only checked. It validates the scheduler's options too.
func unappliedPlugins(o LocalOptions) (*pluginSet, error) {
	p, err := newEncryptedPlan(o, machine.LocalCapacity(), false)
	if err := cmp.Or(err, p.checkProgram()); err != nil {
		return nil, err
	}

	set, err := newPluginSet(p, nil, p.options.newLog(), nil)
	if err == nil {
		_, err = set.newScheduler()
	}
	return set, err
}

// checkClass asks a pool's class to validate the configuration that its workers get.
func (set *pluginSet) checkClass(ctx context.Context, s *poolSettings) error {
	option := s.field("WorkerClass")
	if _, configured := set.options.Plugins.Classes[s.WorkerClass]; configured && !s.overridesClass() {
		option = classOption(s.WorkerClass)
	}

	err := s.classes.(*plugins.WorkerClasses).Validate(ctx, s.WorkerClass)
	if err == nil && s.onThisMachine() && s.hasDefaultClass() && slices.Contains(s.Runtimes, pythonRuntime) {
		option = s.runtimesOption(set.options.Worker.Runtimes)
		_, err = set.options.runPythonScript(ctx, "")
	}

	err = s.attribute(err, set.options.Plugins)
	err = errors.Join(splitErrors(err)...) // each class of a list joins its own errors
	return errors.Join(classConfigErrors(option, err)...)
}

// classConfigErrors splits a plugin's validation error and attributes each part to the option
// that selected or configured the plugin. Errors that already name a field are not
// prefixed.
func classConfigErrors(option field.Name, err error) []error {
	errs := []error{err}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		errs = joined.Unwrap()
	}

	for i, e := range errs {
		if e == nil {
			continue
		}

		isNamed := false
		field.Text(e, func(field.Name) string {
			isNamed = true
			return ""
		})

		if !isNamed {
			e = field.Errorf("%s: %w", option, e)
		}
		errs[i] = field.At(option, e)
	}

	return errs
}

// checkPreloads reports preloads that are missing from this program or machine.
func (set *pluginSet) checkPreloads(ctx context.Context) (errs []error) {
	if err := usercode.CheckPreloads(&set.options.Scheduler); err != nil {
		errs = append(errs, field.Within("Scheduler", err))
	}
	if err := set.withProgramPython().CheckPreloads(ctx); err != nil {
		errs = append(errs, splitErrors(err)...)
	}
	return errs
}

// checkMachine reports addresses that do not belong to this machine and directories that
// cannot be created.
func (set *pluginSet) checkMachine(ctx context.Context) []error {
	o := &set.options
	var errs []error
	checkHost := func(option field.Name, address string) {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			return // a file path, a plugin address, or empty
		}

		l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			errs = append(errs, field.Errorf("%s: %q is not an address of this machine; omit it to listen on loopback only, "+
				"or use 0.0.0.0 for all interfaces", option, host))
			return
		}
		_ = l.Close()
	}

	for _, address := range o.Scheduler.Listen {
		if scheme, rest := comm.Split(address, ""); slices.Contains([]string{"tcp", "tls", "ws", "wss"}, scheme) {
			checkHost("Scheduler.Listen", rest)
		}
	}

	if address, err := options.CompleteDashboardAddress(o.Scheduler.DashboardAddress); err == nil {
		checkHost("Scheduler.DashboardAddress", address)
	}

	if !slices.ContainsFunc(set.pools, func(s poolSettings) bool { return s.onThisMachine() }) {
		return errs // all workers are remote
	}

	checkHost("Worker.DashboardAddress", o.Worker.DashboardAddress)

	workers := 0
	for _, s := range set.pools {
		workers += s.Workers
	}
	if _, port, err := net.SplitHostPort(o.Worker.DashboardAddress); err == nil && port != "0" && workers > 1 {
		errs = append(errs, field.Errorf("%s uses port %s, which %d workers cannot share; "+
			"use port 0 to give each worker a free port",
			field.Name("Worker.DashboardAddress"), port, workers))
	}

	if err := checkDirectory(o.Worker.LocalDirectory); err != nil {
		errs = append(errs, field.Errorf("%s: %w", field.Name("Worker.LocalDirectory"), err))
	}

	return errs
}

// checkDirectory returns an error if workers would be unable to create their directories
// under path. The path need not exist yet, because workers create it.
func checkDirectory(path string) error {
	if path == "" {
		return nil
	}

	// Find the closest ancestor that exists.
	existing := filepath.Clean(path)
	for {
		_, err := os.Stat(existing)
		parent := filepath.Dir(existing)
		if !errors.Is(err, fs.ErrNotExist) || parent == existing {
			break
		}
		existing = parent
	}

	probe, err := os.MkdirTemp(existing, "gdask-check-")
	if err != nil {
		return fmt.Errorf("workers cannot write to %s: %w; choose another directory", existing, errors.Unwrap(err))
	}
	return os.Remove(probe)
}

// checkAddresses reports listen addresses with unsupported protocols or missing certificates.
func (set *pluginSet) checkAddresses() []error {
	o := &set.options
	transports, err := o.Scheduler.Transports.WithSecurity(o.Security, security.Scheduler)
	if err != nil {
		return []error{err}
	}

	var errs []error
	for _, address := range o.Scheduler.Listen {
		if err := transports.Check(address); err != nil {
			errs = append(errs, field.Errorf("%s: %w", field.Name("Scheduler.Listen"), err))
		}

		if scheme := comm.SchemeName(address); scheme != "tls" && scheme != "wss" {
			continue
		}

		for _, role := range []security.Role{security.Scheduler, security.Worker} {
			certificates, err := o.Security.TLS(role)
			if err == nil {
				err = certificates.Check()
			}
			if err != nil {
				if certificates == nil { // the error does not name the option that requires them
					err = field.Errorf("%s: %w", field.Name("Scheduler.Listen"), err)
				}
				errs = append(errs, err)
				break // the next role would report the same error
			}
		}
	}

	return errs
}

// checkClassConfigs returns the mistakes in the classes' configuration that workers would find only
// later, in a job or after scaling up. Workers that start here and now report their own.
func (set *pluginSet) checkClassConfigs(ctx context.Context) error {
	var mistakes []error
	seen := map[string]bool{} // pools may share a class

	for i := range set.pools {
		s := &set.pools[i]
		_, canValidate := s.classes.(*plugins.WorkerClasses)
		if !canValidate || !HasCustomClass(s.WorkerClass) || (s.isLocal() && s.Workers > 0) {
			continue
		}

		classes := s.withOverrides(set.options.Plugins).Classes
		hasConfig := slices.ContainsFunc(plugins.SplitClasses(s.WorkerClass), func(name string) bool {
			return len(classes[name].Config) > 0
		})

		for _, err := range splitErrors(set.checkClass(ctx, s)) {
			if err == nil || seen[err.Error()] {
				continue
			}
			seen[err.Error()] = true

			if isConfigMistake(err, hasConfig) {
				mistakes = append(mistakes, err)
			} else { // the workers' machines may have a plugin or a device that this one lacks
				set.log.Info("cannot check worker class on this machine", "class", s.WorkerClass, "error", err)
			}
		}
	}
	return errors.Join(mistakes...)
}

// isConfigMistake reports whether err is about a key in the configuration of a class, or
// about the whole configuration if the user has written one.
func isConfigMistake(err error, hasConfig bool) (found bool) {
	field.Text(err, func(name field.Name) string {
		_, key, isConfig := strings.Cut(string(name), ".Config")
		found = found || (isConfig && (key != "" || hasConfig))
		return ""
	})
	return found
}
