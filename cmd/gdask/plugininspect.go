package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/builtin/all"
	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// inspectedPlugin is the output of `gdask plugin inspect --json`.
type inspectedPlugin struct {
	Path    string `json:"path"` // empty if builtin
	Builtin bool   `json:"builtin"`
	Class   string `json:"class,omitempty"` // import path, if the plugin is a Python class
	sdk.Description
}

func (a *app) inspectPlugin(ctx context.Context, s *settings.Settings, args []string, asJSON bool) error {
	known, e, err := a.findPlugin(s, args[0])
	if err != nil {
		return err
	}

	if e.Python != nil {
		d := plugins.DescribePythonClass(e)
		return a.printInspected(asJSON, inspectedPlugin{Class: e.Python.Target, Description: sdk.Description{
			Kind:         d.Kind,
			Name:         d.Name,
			Version:      d.Version,
			Services:     []string{},
			Runtimes:     d.Runtimes,
			ConfigSchema: d.ConfigSchema,
		}})
	}

	if e.Builtin && asJSON {
		return operate.WriteJSON(a.out, inspectedPlugin{
			Builtin:     true,
			Description: sdk.Description{Kind: e.Kind, Name: e.Name, ConfigSchema: managerSchema(e)},
		})
	}

	if e.Builtin {
		_, err = fmt.Fprintf(a.out, "%s is a built-in %s in gdask %s\n%s",
			e.Name, known.title(e.Kind), versionText(), describeManagerConfig(e))
		return err
	}

	d, err := known.describe(ctx, e)
	if err != nil {
		return err
	}
	return a.printInspected(asJSON, inspectedPlugin{Path: e.Path, Description: d})
}

// printInspected prints the location and description of a plugin that is not built in.
func (a *app) printInspected(asJSON bool, p inspectedPlugin) error {
	if asJSON {
		return operate.WriteJSON(a.out, p)
	}

	p.Capabilities = slices.DeleteFunc(p.Capabilities, isEngineDetail)
	b, err := json.MarshalIndent(p.Description, "", "  ")
	if err != nil {
		return err
	}

	_, err = fmt.Fprintf(a.out, "%s\n%s\n", textutil.EscapeLine(cmp.Or(p.Path, p.Class)), b)
	return err
}

// isEngineDetail reports whether a capability serves only to compare a plugin's engine with gdask's.
func isEngineDetail(capability string) bool {
	return strings.HasPrefix(capability, pluginhandshake.CapabilityEngine+"-")
}

// describeManagerConfig describes the configuration of a builtin cluster manager. It
// returns "" for other plugins and for managers without configuration.
func describeManagerConfig(e catalog.Entry) string {
	var schema bytes.Buffer
	if json.Indent(&schema, managerSchema(e), "", "  ") != nil { // no schema
		return ""
	}
	return fmt.Sprintf("Configure it under plugins.cluster.%s.config:\n%s\n", e.Name, &schema)
}

// managerSchema returns the JSON schema of a builtin cluster manager's configuration, or
// nil for any other plugin.
func managerSchema(e catalog.Entry) json.RawMessage {
	for _, m := range all.Managers() {
		if e.Builtin && e.Kind == m.Kind() && e.Name == m.Name() {
			return m.Describe().ConfigSchema
		}
	}
	return nil
}
