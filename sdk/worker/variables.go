package worker

import (
	"errors"
	"os"
	"strings"
)

// variables holds environment variables by name.
type variables map[string]string

func parseVariables(environ []string) variables {
	v := make(variables, len(environ))
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		v[name] = value
	}
	return v
}

func currentVariables() variables { return parseVariables(os.Environ()) }

// changes returns how this process's environment differs from v.
func (v variables) changes() (set map[string]string, unset []string) {
	set = currentVariables()
	for name, before := range v {
		switch now, isSet := set[name]; {
		case !isSet:
			unset = append(unset, name)
		case now == before:
			delete(set, name)
		}
	}
	return set, unset
}

// applyChanges repeats another process's changes in this one.
func applyChanges(set map[string]string, unset []string) error {
	var errs []error
	for name, value := range set {
		errs = append(errs, os.Setenv(name, value))
	}
	for _, name := range unset {
		errs = append(errs, os.Unsetenv(name))
	}
	return errors.Join(errs...)
}
