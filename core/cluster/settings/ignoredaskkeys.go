package settings

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
)

// WithoutDask returns the settings without the values from Dask's files and environment
// variables that caused err, or nil if there are none. Users need those files for other
// programs and cannot always change them.
func (s *Settings) WithoutDask(err error) *Settings {
	if s == nil || err == nil {
		return nil
	}

	sources := s.sources
	var unused []error
	for _, e := range config.Split(err) {
		if keys := excludeKeys(s.sources.IgnoredDaskKeys, s.droppable(e)); len(keys) > 0 {
			unused = append(unused, e)
			sources.IgnoredDaskKeys = slices.Concat(sources.IgnoredDaskKeys, keys)
		}
	}

	if len(unused) == 0 {
		return nil
	}

	next, err := Load(sources)
	if err != nil {
		return nil
	}

	next.Unused = s.Explain(errors.Join(unused...)) // report each error once
	return next
}

// excludeKeys returns the keys that have not been dropped yet. Retrying without new keys would
// repeat the same error forever.
func excludeKeys(dropped, keys []string) []string {
	return slices.DeleteFunc(keys, func(key string) bool { return slices.Contains(dropped, key) })
}

// droppable returns the keys in err whose values come from Dask's configuration.
// Encryption keys are dropped only if the cluster listens on loopback.
func (s *Settings) droppable(err error) []string {
	keys := s.loaded.DaskKeysIn(err, s.keyOf)
	if len(keys) == 0 && hasListenError(err) { // blame Dask's choice of protocol, not the user's host
		for _, key := range []string{"distributed.comm.default-scheme", "distributed.comm.require-encryption"} {
			keys = append(keys, s.loaded.DaskKeysIn(field.Errorf("%s", field.Name(key)), s.keyOf)...)
		}
	}

	if slices.ContainsFunc(keys, isCertificate) { // the TLS keys are only useful together
		keys = append(keys, s.loaded.DaskKeysIn(field.Errorf("%s", field.Name("distributed.comm.tls")), s.keyOf)...)
	}

	isSecurity := func(key string) bool {
		return isCertificate(key) || key == "distributed.comm.require-encryption"
	}
	if o, err := s.withProtocol().SchedulerOptions(); err != nil || !comm.IsLoopback(o.Listen[0]) {
		keys = slices.DeleteFunc(keys, isSecurity)
	}
	return keys
}

func isCertificate(key string) bool { return strings.HasPrefix(key, "distributed.comm.tls.") }

func hasListenError(err error) (found bool) {
	field.Text(err, func(n field.Name) string {
		found = found || strings.HasSuffix(string(n), "Listen")
		return ""
	})
	return found
}

// CheckPreloads rejects preloads that the default worker classes cannot find.
func (s *Settings) CheckPreloads() error {
	o := s.Options
	if len(o.Pools) == 0 {
		o.Manager = "" // `gdask worker` ignores it
	}
	if o.Plugins.Environ == nil {
		o.Plugins.Environ = s.sources.Env
	}
	return o.CheckPreloads(context.Background())
}
