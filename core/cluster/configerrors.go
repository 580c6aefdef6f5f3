package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/process"
)

// startFailed records a plugin's configuration error and returns the reason to show in
// logs and `gdask status`. It uses the plugin's own field names, because the reader may
// not be the person who wrote the options.
func (m *localManager) startFailed(class string, err error) error {
	startErr, namesPlugin := errors.AsType[*process.StartError](err)
	if namesPlugin && startErr.Reason == process.ReasonConfig {
		m.mu.Lock()
		m.refusedConfig = err
		m.mu.Unlock()
	}

	text := field.Text(err, func(n field.Name) string {
		_, suffix, isConfig := strings.Cut(string(n), "].Config")
		if !isConfig {
			return string(n)
		}
		return cmp.Or(strings.TrimPrefix(suffix, "."), "configuration")
	})
	if namesPlugin {
		return errors.New(text)
	}
	return fmt.Errorf("class %s: %s", class, text)
}

// refusedConfig returns the error from a plugin that rejected its configuration, or nil.
// The error names the invalid options.
func (a *agent) refusedConfig() error {
	for _, p := range a.allPools() {
		m, ok := p.manager.(*localManager)
		if !ok {
			continue
		}

		m.mu.Lock()
		err := m.refusedConfig
		m.mu.Unlock()

		if startErr, ok := errors.AsType[*process.StartError](err); ok && p.spec().overridesClass() {
			attributed := *startErr
			attributed.Err = p.spec().attribute(configErrors(startErr), p.spec().owner.options.Plugins)
			return &attributed
		}
		if err != nil {
			return err
		}
	}

	return nil
}

// configErrors returns the errors of the individual fields, if the plugin named any.
func configErrors(start *process.StartError) error {
	for e := start.Err; e != nil; e = errors.Unwrap(e) {
		if _, joined := e.(interface{ Unwrap() []error }); joined {
			return e
		}
	}
	return start.Err
}
