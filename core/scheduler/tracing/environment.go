package tracing

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/net/http/httpguts"
)

// environment parses environment variables as the OpenTelemetry specification requires:
// an empty variable counts as unset, and so does an invalid one, after a warning. Lists of
// names are in order of precedence.
type environment struct {
	getenv func(string) string
	log    hclog.Logger
}

func exporterVariables(suffix string) []string {
	return []string{"OTEL_EXPORTER_OTLP_TRACES_" + suffix, "OTEL_EXPORTER_OTLP_" + suffix}
}

func (e environment) get(name string) string { return strings.TrimSpace(e.getenv(name)) }

// first returns the first of the variables that is set.
func (e environment) first(names []string) (name, value string) {
	for _, name := range names {
		if value := e.get(name); value != "" {
			return name, value
		}
	}
	return "", ""
}

// ignore warns about a variable and its value. It must not be used for secrets.
func (e environment) ignore(name, reason string) {
	e.log.Warn("ignoring environment variable", "variable", name, "value", printable(e.get(name)), "reason", reason)
}

// choice returns the first variable that holds one of the allowed values, in lower case.
func (e environment) choice(names []string, allowed ...string) (name, value string) {
	for _, name := range names {
		value := strings.ToLower(e.get(name))
		if slices.Contains(allowed, value) {
			return name, value
		}
		if value != "" {
			e.ignore(name, "must be one of "+strings.Join(allowed, ", "))
		}
	}
	return "", ""
}

func (e environment) integer(fallback, minimum, maximum int, names ...string) int {
	for _, name := range names {
		if n, err := strconv.Atoi(e.get(name)); err == nil && minimum <= n && n <= maximum {
			return n
		}
		if e.get(name) != "" {
			e.ignore(name, fmt.Sprintf("must be an integer from %d to %d, without a unit", minimum, maximum))
		}
	}
	return fallback
}

// timeout parses milliseconds. Zero means no limit, which is represented as 24 days.
func (e environment) timeout(fallback int, names ...string) time.Duration {
	millis := e.integer(fallback, 0, math.MaxInt32, names...)
	return time.Duration(cmp.Or(millis, math.MaxInt32)) * time.Millisecond
}

// fraction parses a number from 0 to 1. The default is 1.
func (e environment) fraction(name string) float64 {
	if f, err := strconv.ParseFloat(e.get(name), 64); err == nil && 0 <= f && f <= 1 {
		return f
	}
	if e.get(name) != "" {
		e.ignore(name, "must be a number from 0 to 1")
	}
	return 1
}

// headers returns the request headers, skipping invalid entries. The warning identifies
// them by position, because any part of a malformed entry may be a secret.
func (e environment) headers() http.Header {
	name, list := e.first(exporterVariables("HEADERS"))
	reserved := []string{
		"Content-Type", "Content-Encoding", "Content-Length", "Accept-Encoding", "Transfer-Encoding", "Connection",
	}

	headers := http.Header{}
	invalid := parsePairs(list, func(key, value string) bool {
		ok := httpguts.ValidHeaderFieldName(key) && httpguts.ValidHeaderFieldValue(value) &&
			!slices.Contains(reserved, http.CanonicalHeaderKey(key))
		if ok {
			headers.Set(key, value)
		}
		return ok
	})
	if len(invalid) > 0 {
		e.log.Warn("ignoring invalid headers", "variable", name, "entries", printable(fmt.Sprint(invalid)),
			"reason", pairSyntax+", and must not set "+strings.Join(reserved, ", "))
	}
	return headers
}

// resource returns the resource attributes. One invalid entry discards the whole list.
func (e environment) resource() map[string]string {
	const name = "OTEL_RESOURCE_ATTRIBUTES"
	attributes := map[string]string{}
	invalid := parsePairs(e.get(name), func(key, value string) bool {
		attributes[key] = value
		return true
	})
	if len(invalid) > 0 {
		e.log.Warn("ignoring environment variable", "variable", name, "entry", invalid[0], "reason", pairSyntax)
		clear(attributes)
	}

	attributes["service.name"] = cmp.Or(e.get("OTEL_SERVICE_NAME"), attributes["service.name"], "gdask")
	return attributes
}

const pairSyntax = "entries must be percent-encoded key=value pairs, separated by commas"

// parsePairs calls accept for each entry of a list such as a=1,b=x%20y. It returns the
// positions, starting at 1, of the entries that are malformed or were not accepted.
func parsePairs(list string, accept func(key, value string) bool) (invalid []int) {
	for i, entry := range strings.Split(list, ",") {
		if strings.TrimSpace(entry) == "" {
			continue
		}

		key, value, ok := strings.Cut(entry, "=")
		key, keyErr := url.PathUnescape(strings.TrimSpace(key))
		value, valueErr := url.PathUnescape(strings.TrimSpace(value))
		if !ok || key == "" || keyErr != nil || valueErr != nil || !accept(key, value) {
			invalid = append(invalid, i+1)
		}
	}
	return invalid
}
