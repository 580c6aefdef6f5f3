package launch

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/process"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// encodeConfig encodes the Spec's configuration according to the plugin's schema. It does
// not query the plugin if the configuration is empty. Errors are of type
// *process.StartError.
func (p *Process) encodeConfig(ctx context.Context) ([]byte, error) {
	if len(p.spec.Config) == 0 {
		return nil, nil
	}

	d, err := p.describe(ctx)
	if err != nil {
		return nil, p.StartFailed(ctx, process.ReasonHandshake, err)
	}

	config, err := configjson.Encode(p.spec.Config, []byte(d.ConfigSchema))
	if err != nil {
		return nil, p.StartFailed(ctx, process.ReasonConfig, ConfigError(p.spec.ConfigName, p.spec.Config, err))
	}
	return config, nil
}

// Validate asks the plugin to validate a configuration without applying it, and returns
// all problems as a joined error.
func (p *Process) Validate(ctx context.Context, config []byte) error {
	if _, err := p.identify(ctx); err != nil {
		return err
	}

	resp, err := pluginv1.NewPluginClient(p.conn).Validate(ctx, &pluginv1.ValidateRequest{ConfigJson: config})
	if err != nil {
		return p.StartFailed(ctx, process.ReasonConfig, fmt.Errorf("validating configuration: %w", err))
	}

	var errs []error
	for _, e := range resp.Errors {
		errs = append(errs, &field.Error{Field: e.Field, Err: errors.New(e.Message)})
	}
	return ConfigError(p.spec.ConfigName, p.spec.Config, errors.Join(errs...))
}

// ConfigError rewrites a class's validation errors in the user's terms. Field names are
// qualified with the option that holds the configuration, and spelled as the user wrote
// them. Secrets are redacted.
func ConfigError(option field.Name, config map[string]any, err error) error {
	if err == nil {
		return nil
	}

	var errs []error
	redactor := configjson.NewRedactor(config)
	for _, e := range field.Errors(err) {
		name := option
		if e.Field != "" {
			name += field.Name("." + configPath(config, e.Field))
		}
		named := field.Errorf("%s: %w", name, redactor.Error(e.Err))
		errs = append(errs, field.At(option, named))
	}
	return errors.Join(errs...)
}

// configPath returns a field's path as spelled in the configuration.
func configPath(config map[string]any, path string) string {
	name, rest, nested := strings.Cut(path, ".")
	if _, exact := config[name]; !exact {
		for other := range config {
			if configjson.SameKey(other, name) {
				name = other
			}
		}
	}

	if !nested {
		return name
	}

	inner, _ := config[name].(map[string]any)
	return name + "." + configPath(inner, rest)
}
