package configjson

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/shellquote"
)

// Secret is a configuration value that only the plugin may see. It prints and marshals as
// "<redacted>", and gdask removes it from the plugin's errors and output.
type Secret struct{ read func() (string, error) }

// NewSecret returns a secret whose value comes from read. read is called at most once,
// when the value is first needed, so a secret that is never used need not exist.
func NewSecret(read func() (string, error)) Secret { return Secret{sync.OnceValues(read)} }

// String returns a placeholder.
func (Secret) String() string { return secrets.Redacted }

// MarshalJSON encodes a placeholder.
func (Secret) MarshalJSON() ([]byte, error) { return json.Marshal(secrets.Redacted) }

func (s Secret) value() (string, error) {
	if s.read == nil {
		return "", errors.New("the secret has no source")
	}
	return s.read()
}

// ReadEnv returns the value of a variable in environ.
func ReadEnv(name string, environ []string) (string, error) {
	for _, e := range slices.Backward(environ) {
		if value, ok := strings.CutPrefix(e, name+"="); ok {
			return value, nil
		}
	}
	return "", fmt.Errorf("environment variable %s is not set; export it before starting gdask", name)
}

// ReadFile returns the contents of a file without the line ending that editors append.
func ReadFile(path string) (string, error) {
	data, err := fsutil.ReadSmall(path, 1)
	if errors.Is(err, fsutil.ErrTooLarge) {
		return "", fmt.Errorf("%s exceeds the limit of 1 MiB for a secret; "+
			"pass its path in the plugin's configuration instead", path)
	}
	if err != nil {
		return "", fmt.Errorf("cannot read %s: %w", path, errors.Unwrap(err))
	}

	text, found := strings.CutSuffix(string(data), "\n")
	if found {
		text = strings.TrimSuffix(text, "\r")
	}
	return text, nil
}

// replaceSecrets returns a copy of v, a result of plain, with each secret replaced.
func replaceSecrets(path string, v any, replace func(path string, s Secret) any) any {
	switch x := v.(type) {
	case Secret:
		return replace(path, x)
	case map[string]any:
		out := make(map[string]any, len(x))
		for _, name := range slices.Sorted(maps.Keys(x)) {
			out[name] = replaceSecrets(strings.TrimPrefix(path+"."+name, "."), x[name], replace)
		}
		return out
	case []any:
		return eachIn(x, func(item any) any { return replaceSecrets(path, item, replace) })
	}
	return v
}

// reveal replaces the secrets in v, a result of plain, with their values. Its error joins
// a *field.Error for each secret that cannot be read.
func reveal(v any) (revealed any, values []string, err error) {
	revealed = replaceSecrets("", v, func(path string, s Secret) any {
		value, readErr := s.value()
		if readErr != nil {
			err = errors.Join(err, &field.Error{Field: path, Err: readErr})
		}
		values = append(values, value)
		return value
	})
	return revealed, values, err
}

// CheckSecrets returns a *field.Error for each secret in config that cannot be read, joined.
func CheckSecrets(config map[string]any) error {
	v, _ := plain(config) // Encode reports values that are not JSON
	_, _, err := reveal(v)
	return err
}

// WithoutSecrets returns config for a process that has no use for its secrets. Reading
// them there fails.
func WithoutSecrets(config map[string]any) map[string]any {
	v, _ := plain(config) // Encode reports values that are not JSON
	found := false
	out, _ := replaceSecrets("", v, func(string, Secret) any {
		found = true
		return Secret{}
	}).(map[string]any)

	if !found {
		return config
	}
	return out
}

// minSecretLine is the length below which a single line of a longer secret, such as a
// brace in a JSON file, is too common to redact.
const minSecretLine = 8

// A Redactor removes secrets from text. The zero value removes none.
type Redactor struct{ replacer *strings.Replacer }

// NewRedactor returns a Redactor for the secrets in the given configurations.
func NewRedactor(configs ...map[string]any) Redactor {
	v, _ := plain(configs)    // Encode reports values that are not JSON
	_, values, _ := reveal(v) // an unreadable secret cannot leak

	var forms []string
	for _, value := range values {
		forms = append(forms, spellings(value)...)
		for line := range strings.Lines(value) { // output is processed line by line
			line = strings.TrimSpace(line)
			if len(line) >= minSecretLine {
				forms = append(forms, spellings(line)...)
			}
		}
	}

	// Replace the longest first, since one secret may start with another.
	slices.SortFunc(forms, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	var pairs []string
	for _, form := range forms {
		if strings.TrimSpace(form) != "" {
			pairs = append(pairs, form, secrets.Redacted)
		}
	}

	if pairs == nil {
		return Redactor{}
	}

	// Text may be redacted twice, so the placeholder itself must stay intact.
	pairs = append([]string{secrets.Redacted, secrets.Redacted}, pairs...)
	return Redactor{replacer: strings.NewReplacer(pairs...)}
}

// spellings returns the ways in which Go, Python, JSON, URLs and shells write a value.
func spellings(value string) []string {
	inGo := strconv.Quote(value)
	inJSON, _ := json.Marshal(value) // never fails for a string
	return []string{
		value,
		strings.TrimSpace(value),
		inGo[1 : len(inGo)-1],
		string(inJSON[1 : len(inJSON)-1]),
		url.QueryEscape(value),
		url.PathEscape(value),
		strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(value),
		strings.ReplaceAll(value, `\`, `\\`),
		shellquote.Escape(value),
	}
}

// IsZero reports whether there is nothing to remove.
func (r Redactor) IsZero() bool { return r.replacer == nil }

// Text returns text without secrets.
func (r Redactor) Text(text string) string {
	if r.IsZero() {
		return text
	}
	return r.replacer.Replace(text)
}

// Lines returns lines without secrets. It does not modify its argument.
func (r Redactor) Lines(lines []string) []string {
	if r.IsZero() {
		return lines
	}

	lines = slices.Clone(lines)
	for i := range lines {
		lines[i] = r.Text(lines[i])
	}
	return lines
}

// Error returns an error that wraps err and whose message has no secrets, or nil if err is nil.
func (r Redactor) Error(err error) error {
	if err == nil || r.IsZero() {
		return err
	}
	if text := r.Text(err.Error()); text != err.Error() {
		return &redactedError{text: text, err: err}
	}
	return err
}

type redactedError struct {
	text string
	err  error
}

func (e *redactedError) Error() string { return e.text }
func (e *redactedError) Unwrap() error { return e.err }
