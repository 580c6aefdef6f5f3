package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// otherVariables lists the GDASK_* variables that are not configuration, without the
// prefix. A trailing * matches any suffix.
var otherVariables = []string{
	"BACKGROUND_HOST", "BIN", "COMM_PLUGINS", "CONFIG", "DESCENDANT_OF", "EXEC_FD", "GOLDEN_OUT", "INTEROP",
	"JOB_*", "LIFELINE", "NANNY_CHANGES", "NANNY_DIRECTORY", "PLUGIN", "PLUGIN_NAME",
	"PLUGIN_PATH", "PRELOAD_*", "PROGRAM_*", "PYTHON", "PYTHON_CLASS_CONFIG*", "PYTHON_PACKAGES", "PYTHON_WORKER_*", "RUN_DIR",
	"SCHEDULER_ADDRESS", "SCHEDULER_FILE", "SSHTEST_*", "TEST_*",
}

func isOtherVariable(name string) bool {
	return slices.ContainsFunc(otherVariables, func(other string) bool {
		prefix, isPattern := strings.CutSuffix(other, "*")
		return name == other || (isPattern && strings.HasPrefix(name, prefix))
	})
}

// misnamedVariables returns an error for each unused GDASK_* variable that was probably
// meant to set a key, because it matches or resembles a flag or key name.
func (l *loader) misnamedVariables(environ []string) []error {
	var errs []error
	for _, e := range environ {
		name, _, _ := strings.Cut(e, "=")
		rest, ok := strings.CutPrefix(name, "GDASK_")
		if !ok || strings.Contains(rest, "__") || isOtherVariable(rest) {
			continue
		}

		word := canonical(strings.ToLower(rest))
		if l.keys.isOwnKey(word) {
			continue
		}

		keyByWord := l.likelyNames()
		if closest := textutil.Closest(word, slices.Sorted(maps.Keys(keyByWord))); closest != "" {
			errs = append(errs, &Error{text: fmt.Sprintf("%s is not a gdask environment variable; did you mean %s?",
				name, variableName(keyByWord[closest]))})
		}
	}

	return errs
}

// likelyNames maps the names that users try for a variable to its key.
func (l *loader) likelyNames() map[string]string {
	keyByWord := map[string]string{"plugin-dir": "plugins.dirs"}
	l.keys.root.all("", func(key string) {
		if l.keys.root.find(key) != nil {
			keyByWord[strings.ReplaceAll(key, ".", "-")] = key
		}
	})

	for key, flag := range l.flags {
		keyByWord[flag] = key
	}
	return keyByWord
}

// Kubernetes sets environment variables for each service that a pod can use, such as
// GDASK_PORT and GDASK_SERVICE_HOST for a service named gdask. Docker does the same for
// links, and adds GDASK_NAME and GDASK_ENV_*.
var (
	servicePort    = lazyregexp.New(`^(GDASK\w*)_PORT=(?:tcp|udp|sctp)://[^/]+:\d+$`)
	serviceDetails = lazyregexp.New(`^GDASK\w*?(_SERVICE_HOST|_SERVICE_PORT(_\w+)?|_PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR|(_PORT)?_(START|END))?)=`)
)

// withoutServices removes the variables that Kubernetes and Docker set for services.
func (k *Keys) withoutServices(environ []string) []string {
	var links []string // variable prefixes of Docker links
	for _, e := range environ {
		if m := servicePort().FindStringSubmatch(e); m != nil {
			links = append(links, m[1])
		}
	}

	return slices.DeleteFunc(slices.Clone(environ), func(e string) bool {
		if m := servicePort().FindStringSubmatch(e); m != nil {
			return k.isService(m[1], environ)
		}
		if serviceDetails().MatchString(e) {
			return true
		}
		return slices.ContainsFunc(links, func(link string) bool {
			return strings.HasPrefix(e, link+"_ENV_") || strings.HasPrefix(e, link+"_NAME=/")
		})
	})
}

// isService reports whether name_PORT belongs to a service. If it is also a gdask key,
// other variables of the service must be present.
func (k *Keys) isService(name string, environ []string) bool {
	if !k.Has(keyForVariable(name+"_PORT", "GDASK_")) {
		return true
	}
	return slices.ContainsFunc(environ, func(e string) bool {
		return strings.HasPrefix(e, name+"_SERVICE_HOST=") || strings.HasPrefix(e, name+"_PORT_")
	})
}
