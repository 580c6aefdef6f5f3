package settings

import (
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// secretsDescription describes a key that lists secrets for the given configuration key.
func secretsDescription(configKey string) string {
	return "fields of " + configKey + " that are read from an environment variable or a file and never printed, such as " +
		"password: {env: DB_PASSWORD} or key: {file: /run/secrets/key}"
}

// withSecrets returns values, which are under configKey, with the secrets that are listed
// under secretsKey. Secrets are read only when a plugin needs them, because most commands
// start none.
func (s *Settings) withSecrets(
	values map[string]any, configKey string, listed map[string]any, secretsKey string,
) (map[string]any, error) {
	var errs []error
	var convert func(path []string, m map[string]any) map[string]any
	convert = func(path []string, m map[string]any) map[string]any {
		out := map[string]any{}
		for _, name := range slices.Sorted(maps.Keys(m)) {
			path := append(slices.Clip(path), name)
			below := "." + strings.Join(path, ".")
			key := field.Name(secretsKey + below)
			entry := mappingIn(m[name])
			isLeaf := func(v any) bool { return mappingIn(v) == nil }
			if len(entry) > 0 && !slices.ContainsFunc(slices.Collect(maps.Values(entry)), isLeaf) {
				out[name] = convert(path, entry)
				continue
			}

			if configjson.Has(values, path) {
				errs = append(errs, field.Errorf("%s and %s set the same field; remove one of them",
					key, field.Name(configKey+below)))
			}

			secret, err := s.secret(key, entry)
			errs = append(errs, err)
			if err == nil {
				out[name] = secret
			}
		}

		return out
	}

	secrets := convert(nil, listed)
	s.referenced[secretsKey] = secrets
	return configjson.Merge(values, secrets), errors.Join(errs...)
}

// missingSecret is the error for a secret that cannot be read. It names the key, so
// [Settings.Explain] shows it without the context that other packages add.
type missingSecret struct{ error }

// mappingIn returns v as a mapping, or nil if it is not one.
func mappingIn(v any) map[string]any {
	if text, ok := v.(unquoted.Value); ok { // from an environment variable
		v = text.YAML
	}
	m, _ := v.(map[string]any)
	return m
}

// secret returns the secret with the given source. Errors do not quote the source, since
// the user may have written the secret itself there.
func (s *Settings) secret(key field.Name, source map[string]any) (configjson.Secret, error) {
	variable, _ := config.Text(source["env"]) // "" unless it is a string
	file, _ := config.Text(source["file"])
	if len(source) != 1 || (variable == "" && file == "") {
		return configjson.Secret{}, field.Errorf("%s must be either {env: NAME} or {file: PATH}", key)
	}
	if strings.HasPrefix(variable, "$") {
		return configjson.Secret{}, field.Errorf("%s: write the name of the environment variable without $", key)
	}

	path := s.sources.ExpandHome(file)
	if s.sources.Directory != "" && !filepath.IsAbs(path) {
		path = filepath.Join(s.sources.Directory, file)
	}
	if file != "" {
		s.namedFiles = append(s.namedFiles, path)
	}

	secret := configjson.NewSecret(func() (value string, err error) {
		if variable != "" {
			value, err = configjson.ReadEnv(variable, s.sources.Env)
		} else {
			value, err = configjson.ReadFile(path)
		}

		if err != nil {
			return "", &missingSecret{field.Errorf("%s: %w", key, err)}
		}
		return value, nil
	})
	return secret, nil
}
