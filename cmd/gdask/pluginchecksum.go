package main

import (
	"context"
	"maps"
	"path/filepath"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// check starts a plugin the same way a cluster does and returns its version.
func (in *installation) check(ctx context.Context, p installedPlugin, path string) (version string, err error) {
	s := *in.settings
	s.Options.Plugins = forFile(s.Options.Plugins, p.Kind, p.Name, path, p.Checksum)

	known, err := in.knownPlugins(&s)
	if err != nil {
		return "", err
	}

	e, err := known.find(p.Kind + "/" + p.Name)
	if err != nil {
		return "", err
	}

	d, err := known.describe(ctx, e)
	return d.Version, err
}

// forFile returns settings that resolve the named plugin to the file at path and require
// the given checksum.
func forFile(s plugins.Settings, kind, name, path, checksum string) plugins.Settings {
	s.LockFile = ""
	s.Dirs = []string{filepath.Dir(path)} // an installed version in s.Dirs would make the name ambiguous

	set := func(c *plugins.ClassSettings) {
		c.Command = ""
		c.Version = ""
		c.Checksum = checksum
	}

	switch kind {
	case pluginhandshake.KindWorker:
		s.Classes = changed(s.Classes, name, set)
	case pluginhandshake.KindComm:
		s.Protocols = changed(s.Protocols, name, func(p *plugins.ProtocolSettings) { set(&p.ClassSettings) })
	case pluginhandshake.KindCluster:
		s.Managers = changed(s.Managers, name, func(m *plugins.ManagerSettings) { set(&m.ClassSettings) })
	case pluginhandshake.KindAdmission:
		s.Admission = changed(s.Admission, name, func(a *plugins.AdmissionSettings) { set(&a.ClassSettings) })
	}

	return s
}

// changed returns a copy of all with change applied to the entry for name.
func changed[S any](all map[string]S, name string, change func(*S)) map[string]S {
	next := maps.Clone(all)
	if next == nil {
		next = map[string]S{}
	}

	s := next[name]
	change(&s)
	next[name] = s
	return next
}
