package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/plugins/catalog"
)

func (a *app) configCommand() *cobra.Command {
	show := &cobra.Command{
		Use:   "print",
		Short: "Print every key with its description, value and source",
		Args:  arguments(0, 0, ""),
		Long: "Print the configuration as YAML. Comments describe each key and show the source of its value:\n" +
			"a default, a file or an environment variable. The output can be used as a configuration file.\n" +
			"Secrets are redacted.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := a.load(cmd.Flags(), settings.ClusterFlagKeys())
			if err != nil {
				return err
			}
			return s.Print(a.out)
		},
	}

	asJSON := false
	check := &cobra.Command{
		Use:   "check [FILE...]",
		Short: "Check the configuration for errors",
		Args:  cobra.ArbitraryArgs,
		Long: "Check the configuration for errors that would prevent `gdask` from starting. This covers the given\n" +
			"files, the --config files, the default locations and environment variables. Each plugin is run\n" +
			"briefly to validate its own section, even if it is not in use yet; nothing else is started.\n" +
			"A plugin that is missing or does not match plugins.lock is an error if the configuration uses it.",
		RunE: func(cmd *cobra.Command, args []string) error {
			a.files = append(a.files, args...)
			return a.checkConfig(cmd, asJSON)
		},
	}

	addJSONFlag(check.Flags(), &asJSON)
	check.Flags().String("worker-class", "", "check the configuration with this worker `class`, or a list such as audit,cache")

	schema := &cobra.Command{
		Use:   "schema",
		Short: "Print the JSON Schema for configuration files",
		Args:  arguments(0, 0, ""),
		Long: "Print the JSON Schema for configuration files. Editors use it for completion, documentation and\n" +
			"validation when the first line of a file refers to it:\n\n" +
			"  # yaml-language-server: $schema=gdask.schema.json\n\n" +
			"The schema also covers the configuration of the plugins installed on this machine.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, err := settings.Schema(a.pluginSchemas(cmd)...)
			if err != nil {
				return err
			}

			_, err = a.out.Write(text)
			return err
		},
	}
	return group("config", "Print and check the configuration", show, check, schema)
}

// pluginSchemas returns the configuration schemas of the installed plugins. A plugin that
// does not respond is skipped with a warning.
func (a *app) pluginSchemas(cmd *cobra.Command) []settings.PluginSchema {
	warnOmitted := func(what string, err error) {
		_, _ = fmt.Fprintf(a.err, "gdask: schema omits the configuration of %s: %v\n", what, err)
	}

	s, err := a.load(cmd.Flags(), nil)
	var known knownPlugins
	if err == nil {
		known, err = a.knownPlugins(s)
	}
	if err != nil { // the user may need the schema to fix the file
		warnOmitted("plugins", err)
		return nil
	}

	var entries []catalog.Entry
	for _, kind := range known.kinds() {
		entries = append(entries, kind.list()...)
	}
	entries = slices.DeleteFunc(entries, func(e catalog.Entry) bool { return e.Builtin })

	schemas := make([]settings.PluginSchema, len(entries))
	errs := make([]error, len(entries))
	var wg sync.WaitGroup
	for i, e := range entries {
		wg.Go(func() { schemas[i], errs[i] = schemaOf(cmd.Context(), known, e) })
	}
	wg.Wait()

	for i, e := range entries {
		if errs[i] != nil {
			warnOmitted(fmt.Sprintf("the %s plugin %s", e.Kind, e.Name), errs[i])
		}
	}

	return schemas
}

// schemaOf requests a plugin's configuration schema.
func schemaOf(ctx context.Context, known knownPlugins, e catalog.Entry) (schema settings.PluginSchema, err error) {
	if e.Problem != "" {
		return schema, errors.New(e.Problem)
	}

	d, err := known.describe(ctx, e)
	if err != nil {
		return schema, err
	}
	if len(d.ConfigSchema) == 0 {
		return schema, nil
	}

	var fields map[string]any
	if err := json.Unmarshal(d.ConfigSchema, &fields); err != nil || len(fields) == 0 {
		return schema, err
	}

	config, err := json.Marshal(fields)
	return settings.PluginSchema{Kind: e.Kind, Name: e.Name, Config: config}, err
}

// checkedConfig is the output of `gdask config check --json`.
type checkedConfig struct {
	Valid  bool          `json:"valid"`
	Errors []configError `json:"mistakes"`
	Notes  []configError `json:"notes"` // problems that do not prevent startup
}

// configError is a configuration error or a note.
type configError struct {
	File string `json:"file"` // empty if the source is not a file
	Line int    `json:"line"` // 0 if unknown
	Text string `json:"text"` // human-readable, including the file and line
}

func configErrors(errs []error) []configError {
	problems := []configError{}
	for _, err := range errs {
		m := configError{Text: err.Error()}
		if at, ok := errors.AsType[*config.Error](err); ok {
			m.File = at.File
			m.Line = at.Line
		}
		problems = append(problems, m)
	}
	return problems
}

// checkConfig reports all configuration errors, sorted by line.
func (a *app) checkConfig(cmd *cobra.Command, asJSON bool) error {
	s, err := a.load(cmd.Flags(), settings.ClusterFlagKeys())
	if s == nil {
		return err
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), startTimeout)
	defer cancel()

	o := &s.Options
	o.Logger = a.logger(s)
	o.Plugins.Environ = a.environ
	o.Logger.SetLevel(hclog.Error) // the notes repeat these warnings with line numbers

	notes, err := s.Check(ctx, err)
	locked, lockErr := a.lockNotes(s)
	if err == nil { // otherwise err already covers it
		err = lockErr
	}
	if err == nil || asJSON { // an error usually reports the same problem for the plugin in use
		notes = append(notes, locked...)
	}

	if asJSON {
		result := checkedConfig{
			Valid:  err == nil,
			Errors: configErrors(config.Split(s.Explain(err))),
			Notes:  configErrors(notes),
		}
		writeErr := operate.WriteJSON(a.out, result)
		return errors.Join(err, writeErr)
	}

	for _, note := range notes {
		_, _ = fmt.Fprintf(a.err, "gdask: %v\n", note)
	}

	if err != nil {
		return err
	}

	_, err = fmt.Fprintln(a.out, "configuration is valid")
	return err
}
