package suite

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// configRules check how the plugin handles its configuration.
var configRules = []rule{
	{
		name:  "config/defaults",
		check: with((*env).startPlugin, checkDefaults),
		reason: "an empty configuration and the empty object must be valid and select the defaults, unless the suite was " +
			"given a configuration for the plugin",
		hint: "give every field a default, or pass the suite a configuration if a required field has none: " + configureHint,
	},
	{
		name:  "config/unknown-key",
		check: with((*env).startPlugin, checkUnknownKey),
		reason: "Validate and Configure must reject an unknown key with an error that names it, so that typos are " +
			"not silently ignored",
		hint: "decode with sdk.DecodeConfig, or reject unknown fields yourself",
	},
	{
		name:   "config/no-object",
		check:  with((*env).startPlugin, checkNoObject),
		reason: "a configuration that is not a JSON object must be rejected",
		hint:   "check for errors when decoding the configuration",
	},
	{
		name:  "config/validate-is-pure",
		check: with((*env).startConfigured, checkValidateIsPure),
		reason: "Validate must have no side effects: after it rejects a configuration, the plugin keeps working " +
			"with its current one",
		hint: "decode into a new value in Validate",
	},
	{
		name:   "config/configure-twice",
		check:  with((*env).startConfigured, checkConfigureTwice),
		reason: "Configure may be called repeatedly and concurrently, and the last call wins",
		hint:   "guard the configuration with a lock",
	},
}

func checkDefaults(ctx context.Context, e *env, p *plugin) error {
	for _, config := range []string{"", "{}"} {
		problems, err := p.validate(ctx, []byte(config))
		if err != nil {
			return err
		}
		if len(problems) > 0 && len(e.program.Config) > 0 {
			e.logf("the plugin requires a configuration: %s", problems[0].Message)
			continue
		}
		if len(problems) > 0 {
			return fmt.Errorf("Validate(%q) reported an error: %s", config, problems[0].Message)
		}

		if err := p.configure(ctx, []byte(config)); err != nil {
			return err
		}
	}

	return nil
}

// unknownKey is a configuration key that no plugin defines.
const unknownKey = "gdask_conformance_no_such_key"

func checkUnknownKey(ctx context.Context, _ *env, p *plugin) error {
	config := []byte(`{"` + unknownKey + `": 1}`)
	problems, err := p.validate(ctx, config)
	if err != nil {
		return err
	}
	if len(problems) == 0 {
		return fmt.Errorf("Validate accepted the unknown key %q", unknownKey)
	}

	if text := fmt.Sprint(problems); !strings.Contains(text, unknownKey) {
		return fmt.Errorf("Validate rejected the key %q without naming it: %s", unknownKey, shorten(text))
	}

	err = p.configure(ctx, config)
	if err == nil {
		return fmt.Errorf("Configure accepted the unknown key %q", unknownKey)
	}
	if text := errors.Unwrap(err).Error(); !strings.Contains(text, unknownKey) {
		return fmt.Errorf("Configure rejected the key %q without naming it: %s", unknownKey, shorten(text))
	}
	return nil
}

func checkNoObject(ctx context.Context, _ *env, p *plugin) error {
	for _, config := range []string{"[1]", "{", "7"} {
		problems, err := p.validate(ctx, []byte(config))
		if err != nil {
			return err
		}
		if len(problems) == 0 {
			return fmt.Errorf("Validate accepted %q", config)
		}
	}
	return p.health(ctx)
}

func checkValidateIsPure(ctx context.Context, e *env, p *plugin) error {
	before, err := p.description(ctx)
	if err != nil {
		return err
	}

	for _, config := range []string{`{"` + unknownKey + `": 1}`, "{", "{}"} {
		if _, err := p.validate(ctx, []byte(config)); err != nil {
			return err
		}
	}

	after, err := p.description(ctx)
	if err != nil {
		return err
	}
	if !reflect.DeepEqual(before, after) {
		return fmt.Errorf("Validate changed the description from %+v to %+v", before, after)
	}

	if e.program.Kind == pluginhandshake.KindWorker && startsWorkers(after) {
		if err := p.noWorkers(ctx, "Validate"); err != nil {
			return err
		}
	}

	return p.work(ctx, e)
}

func checkConfigureTwice(ctx context.Context, e *env, p *plugin) error {
	if err := p.configure(ctx, e.program.Config); err != nil {
		return fmt.Errorf("second call: %w", err)
	}

	errs := make([]error, 8)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = p.configure(ctx, e.program.Config) })
	}
	wg.Wait()

	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%d concurrent calls: %w", len(errs), err)
	}
	return p.work(ctx, e)
}
