// Package secrets redacts passwords and other secrets from output and dumps.
package secrets

import (
	"regexp"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// names is a regular expression for substrings that mark a name as secret.
const names = `password|passwd|secret|token|credential|authorization|cookie|(?:api|access|private)[-_]?key`

var (
	secretNames = lazyregexp.New(`(?i)(?:` + names + `)`)
	tlsKeys     = lazyregexp.New(`(?i)(?:^|[._-])tls[._-](?:.*[._-])?key$`) // tls.scheduler.key, tls_client_key
)

// Redacted is the placeholder that replaces a secret.
const Redacted = "<redacted>"

// IsSecret reports whether the key at the given dotted path holds a secret. Only the last
// element of the path is considered, except that a key nested under "tls" is treated as a
// private key. Keys that hold the path to a secret, such as token-file, are not secret.
func IsSecret(path string) bool {
	name := path[strings.LastIndexByte(path, '.')+1:]
	return (secretNames().MatchString(name) && !strings.HasSuffix(name, "-file")) || tlsKeys().MatchString(path)
}

// secretTexts lists patterns for secrets embedded in strings, with their replacements.
var secretTexts = []struct {
	pattern func() *regexp.Regexp
	text    string
}{
	{lazyregexp.New(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|$)`), Redacted},
	{lazyregexp.New(`(://[^\s/?#:@]*:)[^\s/?#]*@`), "${1}" + Redacted + "@"}, // redis://user:password@host
	// Matches a password that contains a slash, but not host:80/@.
	{lazyregexp.New(`(://[^\s/?#:@]*:)(?:[^\s/?#,]*[^\s/?#,\d][^\s/?#,]*)[/?#]\S*@`), "${1}" + Redacted + "@"},
	{lazyregexp.New(`(?i)(https?://)[^\s/?#:@]+@`), "${1}" + Redacted + "@"}, // https://token@host
	// Matches a URL whose scheme was forgotten, alone or in quotes, but not image:tag@sha256:digest.
	{lazyregexp.New(`((?:^|")[\w.%-]+:)[^\s/:@"]+(@[\w.-]+(?::\d{1,5})?(?:[/"]|$))`), "${1}" + Redacted + "${2}"},
	// Matches the query parameters with which APIs and presigned URLs authorize a request.
	{lazyregexp.New(`(?i)([?&](?:[\w.-]*[._-])?(?:key|sig|signature|auth|jwt)=)[^\s&#"']+`), "${1}" + Redacted},
	// Matches password=x, Pwd=x y; and "password": "x". An unquoted value is redacted up
	// to the next space.
	{lazyregexp.New(`(?i)((?:` + names + `|;\s*pwd)[\w.-]*(?:\s*=\s*|["']\s*:\s*))` +
		`(?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^;\n]*(;)|\S+)`),
		"${1}" + Redacted + "${2}"},
	{lazyregexp.New(`(?i)(^|\s)(--?[\w-]*(?:` + names + `)[\w-]*\s+)\S+`), "${1}${2}" + Redacted}, // --password x
}

// hidden holds the strings passed to Hide, as keys.
var hidden sync.Map

// Hide makes [RedactText] redact a secret that this process holds, wherever it appears.
// The secret must be too long to occur by chance.
func Hide(secret string) { hidden.LoadOrStore(secret, true) }

// RedactText redacts the secrets in text: passwords in connection strings, URLs and
// command lines, PEM private keys, and the strings passed to [Hide].
func RedactText(text string) string {
	for secret := range hidden.Range {
		text = strings.ReplaceAll(text, secret.(string), Redacted)
	}
	for _, s := range secretTexts {
		text = s.pattern().ReplaceAllString(text, s.text)
	}
	return text
}

// Redact returns v with the secrets in its maps, slices and strings redacted. It does not
// modify v.
func Redact(v any) any { return redact("", v) }

// redact implements Redact for the value at path.
func redact(path string, v any) any {
	switch x := v.(type) {
	case string:
		return RedactText(x)
	case []string:
		list := make([]any, len(x))
		for i := range x {
			list[i] = x[i]
		}
		return redact(path, list)
	case []any:
		out := make([]any, len(x))
		for i := range x {
			out[i] = redact(path, x[i])
			if i > 0 && isSecretFlag(x[i-1]) {
				out[i] = Redacted
			}
		}
		return out
	case map[string]any:
		out := make(map[string]any, len(x))
		for k, inner := range x {
			childPath := path + "." + k
			out[k] = redact(childPath, inner)
			if IsSecret(childPath) {
				out[k] = Redacted
			}
		}
		return out
	}

	return v
}

// isSecretFlag reports whether v is a flag such as --password, whose value is the next argument.
func isSecretFlag(v any) bool {
	flag, ok := v.(string)
	return ok && strings.HasPrefix(flag, "-") && !strings.ContainsAny(flag, "= ") && IsSecret(flag)
}
