package launch

import (
	"context"
	"errors"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/supervise"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// SuggestWorkers starts a temporary process of a worker class, and returns the number of workers
// that it suggests for this host, or 0. taskVariables are those that the process does not have.
func SuggestWorkers(ctx context.Context, spec Spec, taskVariables map[string]string) (int, error) {
	p, err := Start(ctx, spec.redacted())
	if err != nil {
		return 0, err
	}
	defer p.Close()

	ctx, cancel := supervise.WithIdleTimeout(ctx, configureTimeout, p.Pid)
	defer cancel()

	request := &pluginv1.ValidateRequest{SuggestWorkers: true}
	if request.ConfigJson, err = p.encodeConfig(ctx); err != nil {
		return 0, err
	}
	for name, value := range taskVariables {
		request.TaskEnvironment = append(request.TaskEnvironment, []byte(name+"="+value))
	}

	response, err := pluginv1.NewPluginClient(p.conn).Validate(ctx, request)
	if err != nil {
		return 0, err
	}

	var errs []error
	for _, e := range response.Errors {
		errs = append(errs, &field.Error{Field: e.Field, Err: errors.New(e.Message)})
	}
	return int(response.SuggestedWorkers), ConfigError(spec.ConfigName, spec.Config, errors.Join(errs...))
}
