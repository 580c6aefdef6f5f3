package plugins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gdask/gdask/plugins/admissionplugin"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// AdmissionPlugins finds admission plugins, and runs those that one scheduler consults.
type AdmissionPlugins struct {
	launcher[*admission.Class]

	stages  []admission.Stage
	plugins []*admissionplugin.Plugin // those of stages
}

// NewAdmissionPlugins returns the plugins for a scheduler that consults the named ones, in order. It starts
// nothing, and uses the fields Dirs, Strict, LockFile, Admission, Environ, Output, HideOutput and Logger.
func NewAdmissionPlugins(s Settings, names ...string) (*AdmissionPlugins, error) {
	classes := map[string]classSettings{}
	for name, own := range s.Admission {
		classes[name] = classSettings{ClassSettings: own.ClassSettings}
	}

	l, err := newLauncher[*admission.Class](pluginhandshake.KindAdmission, s, classes, nil)
	if err != nil {
		return nil, err
	}

	a := &AdmissionPlugins{launcher: l}
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			return nil, field.Errorf("%s lists %q twice; remove one", field.Name("Admission"), name)
		}

		own := s.Admission[name]
		plugin := &admissionplugin.Plugin{Policy: own.Restart, Timeout: cmp.Or(own.Timeout, admission.DefaultTimeout)}
		a.plugins = append(a.plugins, plugin)
		a.stages = append(a.stages,
			admission.Stage{Name: name, Plugin: plugin, Timeout: plugin.Timeout, AcceptOnFailure: own.AcceptOnFailure})
	}
	return a, nil
}

// Stages returns the scheduler's Admission option. Call Start before the scheduler starts.
func (a *AdmissionPlugins) Stages() []admission.Stage { return slices.Clone(a.stages) }

// Start starts and configures the processes. ctx applies only to startup. Call Close even if Start fails.
func (a *AdmissionPlugins) Start(ctx context.Context) error {
	for i := range a.plugins {
		if err := a.StartStage(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// StartStage is like Start, for the stage at index i.
func (a *AdmissionPlugins) StartStage(ctx context.Context, i int) error {
	var spec launch.Spec
	entry, err := a.Resolve(a.stages[i].Name)
	if err == nil {
		spec, err = a.launchSpec(entry)
	}
	if err == nil {
		a.plugins[i].Spec = a.recordingStarts(spec)
		err = a.plugins[i].Start(ctx)
	}
	if err != nil {
		return field.Errorf("%s: %w", field.Name("Admission"), err)
	}
	return nil
}

// StopStage stops the process of the stage at index i, if it was started.
func (a *AdmissionPlugins) StopStage(ctx context.Context, i int) error {
	return a.plugins[i].Close(ctx)
}

// Validate starts a temporary process to validate a plugin's configuration, and returns all problems as a joined error.
func (a *AdmissionPlugins) Validate(ctx context.Context, name string) error {
	return a.validate(ctx, name, a.launchSpec)
}

func (a *AdmissionPlugins) launchSpec(e catalog.Entry) (launch.Spec, error) {
	spec, err := a.launcher.launchSpec(e)
	if err != nil {
		return spec, err
	}
	spec.Print = a.printAs(e.Name)
	spec.Dir, err = a.runDir.get(a.environ)
	return spec, err
}

// Close stops the processes. Call it after the scheduler has stopped, and not during Start.
func (a *AdmissionPlugins) Close(ctx context.Context) error {
	var errs []error
	for _, plugin := range a.plugins {
		if err := plugin.Close(ctx); err != nil {
			errs = append(errs, fmt.Errorf("admission plugin %s: close: %w", plugin.Spec.Name, err))
		}
	}

	errs = append(errs, a.close(ctx))
	return errors.Join(errs...)
}
