package process

import (
	"maps"
	"path"
	"slices"
	"strings"
)

// parentVariables returns the environment variables that every child inherits.
func parentVariables() []string {
	return []string{
		"PATH", "HOME", "USER", "LOGNAME", "SHELL", "LANG", "TZ", "TMPDIR",
		"XDG_RUNTIME_DIR", "XDG_CACHE_HOME", "XDG_CONFIG_HOME",
		"GOMAXPROCS", "GOMEMLIMIT", "GOGC", "GODEBUG", "GOTRACEBACK", "GOCOVERDIR",
	}
}

// Environment returns a minimal environment for a child that is a different program. It
// contains a few basic variables from parent, variables prefixed with LC_, SSL_CERT_ or
// GDASK_ (except secrets), the variables that match passthrough, and overrides. Nothing else is
// inherited. Each element of passthrough is a name or a [path.Match] pattern such as AWS_*.
func Environment(parent, passthrough []string, overrides map[string]string) []string {
	names := append(parentVariables(), passthrough...)
	return build(parent, overrides, func(name string) bool {
		matches := func(pattern string) bool {
			matched, _ := path.Match(pattern, name) // a malformed pattern can still equal the name
			return matched || pattern == name
		}
		return slices.ContainsFunc(names, matches) ||
			strings.HasPrefix(name, "LC_") ||
			strings.HasPrefix(name, "SSL_CERT_") ||
			(strings.HasPrefix(name, "GDASK_") && !isSecret(name))
	})
}

// FullEnvironment returns the environment for a child that does part of the parent's
// work: either the same program, or one whose functions a worker calls. It contains all
// of parent except the per-process startup variables, overlaid with overrides.
func FullEnvironment(parent []string, overrides map[string]string) []string {
	return build(parent, overrides, func(string) bool { return true })
}

// IsLocalVariable reports whether an environment variable describes this machine, login
// session or Slurm job, and would be wrong for a process that runs elsewhere or later.
func IsLocalVariable(name string) bool {
	switch name {
	case "HOSTNAME", "TMPDIR", "TMP", "TEMP", "XDG_RUNTIME_DIR", "DBUS_SESSION_BUS_ADDRESS",
		"DISPLAY", "WAYLAND_DISPLAY", "XAUTHORITY",
		"TMUX", "TMUX_PANE", "STY", "NOTIFY_SOCKET", "JOURNAL_STREAM", "INVOCATION_ID":
		return true
	}

	return slices.ContainsFunc([]string{"SLURM_", "SLURMD_", "XDG_SESSION_", "SSH_"}, func(prefix string) bool {
		return strings.HasPrefix(name, prefix)
	})
}

// WithDefaults returns environ with any missing variables added from sets. Earlier sets
// take precedence.
func WithDefaults(environ []string, sets ...map[string]string) []string {
	have := make(map[string]bool, len(environ))
	for _, kv := range environ {
		name, _, _ := strings.Cut(kv, "=")
		have[name] = true
	}

	out := slices.Clip(environ)
	for _, set := range sets {
		for _, name := range slices.Sorted(maps.Keys(set)) {
			if !have[name] {
				have[name] = true
				out = append(out, name+"="+set[name])
			}
		}
	}

	return out
}

// build returns the variables of parent selected by keep, overlaid with overrides and sorted by name.
func build(parent []string, overrides map[string]string, keep func(name string) bool) []string {
	vars := make(map[string]string)
	for _, kv := range parent {
		if name, value, ok := strings.Cut(kv, "="); ok && name != "" && keep(name) && !isStartVariable(name) {
			vars[name] = value
		}
	}
	maps.Copy(vars, overrides)

	env := make([]string, 0, len(vars))
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		env = append(env, name+"="+vars[name])
	}
	return env
}

// isSecret reports whether name looks like the name of a secret. Other programs receive
// their secrets through their configuration, not the environment.
func isSecret(name string) bool {
	for _, word := range []string{"SECRET", "TOKEN", "PASSWORD", "PASSPHRASE", "CREDENTIAL", "PRIVATE", "_KEY"} {
		if strings.Contains(name, word) {
			return true
		}
	}
	return false
}

// WithOverrides returns environ with the variables in set added or replaced.
func WithOverrides(environ []string, set map[string]string) []string {
	out := make([]string, 0, len(environ)+len(set))
	for _, kv := range environ {
		name, _, _ := strings.Cut(kv, "=")
		if _, replaced := set[name]; !replaced {
			out = append(out, kv)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(set)) {
		out = append(out, name+"="+set[name])
	}
	return out
}
