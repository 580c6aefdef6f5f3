package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// verifiedPlugin is the output of `gdask plugin verify --json`.
type verifiedPlugin struct {
	Kind     string `json:"kind"`
	Name     string `json:"name"`
	Builtin  bool   `json:"builtin"`
	Path     string `json:"path"`
	Checksum string `json:"checksum"`
	Locked   string `json:"locked"` // same values as listedPlugin.Locked
}

func (a *app) verifyPlugin(_ context.Context, s *settings.Settings, args []string, asJSON bool) error {
	lock, err := lockfile.Read(s.Options.Plugins.LockFile)
	if err != nil {
		return err
	}

	_, e, err := a.findPlugin(s, args[0])
	if err != nil {
		return err
	}
	if e.Python != nil {
		return fmt.Errorf("%s is a Python class, which has no executable to verify; pin its package with pip instead",
			e.Name)
	}

	p := verifiedPlugin{Kind: e.Kind, Name: e.Name, Builtin: e.Builtin, Path: e.Path, Locked: compareWithLock(lock, e)}
	if e.Builtin && !asJSON {
		_, err = fmt.Fprintf(a.out, "%s is built in and has no file to verify\n", e.Name)
		return err
	}

	if !e.Builtin {
		if p.Checksum, err = process.Checksum(e.Path); err != nil {
			return err
		}
	}

	want := settingsOf(s, e).Checksum
	switch {
	case want != "" && !strings.EqualFold(want, p.Checksum):
		return fmt.Errorf("checksum mismatch for %s: got %s, the configuration expects %s; replace the file or update "+
			"plugins.%s.%s.checksum", e.Path, p.Checksum, want, e.Kind, e.Name)
	case want == "" && p.Locked == lockDiffers:
		return errors.New(s.Options.Plugins.Mismatch(e.Path))
	case asJSON:
		return operate.WriteJSON(a.out, p)
	}

	_, err = textutil.SafeFprintf(a.out, "# %s\nplugins:\n  %s:\n    %s:\n      checksum: %s\n",
		e.Path, e.Kind, e.Name, p.Checksum)
	return err
}
