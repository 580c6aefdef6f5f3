package units

import (
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// durations maps every singular spelling of a time unit to its value.
var durations = map[string]time.Duration{
	"":  time.Second,
	"s": time.Second, "sec": time.Second, "second": time.Second,
	"ms": time.Millisecond, "msec": time.Millisecond, "millisecond": time.Millisecond,
	"us": time.Microsecond, "µs": time.Microsecond, "usec": time.Microsecond, "microsecond": time.Microsecond,
	"ns": time.Nanosecond, "nsec": time.Nanosecond, "nanosecond": time.Nanosecond,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour,
	"d": 24 * time.Hour, "day": 24 * time.Hour,
	"w": 7 * 24 * time.Hour, "week": 7 * 24 * time.Hour,
}

// ParseDuration parses a duration: a number with an optional unit, which defaults to
// seconds. Valid units are ns, us, ms, s, m, h, d and w, or their singular or plural
// names. Case and whitespace are ignored, and a unit without a number means one of that
// unit. Multiple terms are summed, as in "1h30m" or "1 hour and 30 minutes".
//
// It also accepts 01:30:00, Python's "1 day, 2:03:04", Slurm's 1-12:00:00 and ISO 8601's
// PT1H30M. Negative durations and empty strings are errors.
func ParseDuration(text string) (time.Duration, error) {
	s, err := withUnits(text, textutil.CleanInput(text))
	if err != nil {
		return 0, err
	}

	total := big.NewRat(1, 2) // so that the final truncation rounds to nearest
	for rest := s; rest != "" || s == ""; rest = strings.TrimPrefix(rest, ",") {
		m := numberWithUnit().FindStringSubmatch(rest)
		term := m[0]
		number, unit := m[1], m[2]

		// Only a term that stands alone may omit its number or its unit.
		if term == "" || (term != s && (number == "" || unit == "")) {
			return 0, fmt.Errorf("invalid duration %q: must be one or more numbers with units, "+
				"such as 30s, 500ms or 1h30m", text)
		}

		d, err := multiple(text, number, unit)
		if err != nil {
			return 0, err
		}

		total.Add(total, d)
		rest = rest[len(term):]
	}

	whole := new(big.Int).Quo(total.Num(), total.Denom())
	if !whole.IsInt64() {
		return 0, outOfRange(text)
	}
	return time.Duration(whole.Int64()), nil
}

// multiple converts a number of the named unit to nanoseconds. An empty number means 1.
func multiple(text, number, name string) (*big.Rat, error) {
	unit, ok := durationUnit(strings.ToLower(name))
	switch {
	case !ok && slices.Contains([]string{"month", "months", "year", "years", "y"}, strings.ToLower(name)):
		return nil, noFixedLength(text)
	case !ok:
		return nil, fmt.Errorf("invalid duration %q: unknown unit %q; use ns, us, ms, s, m, h, d or w", text, name)
	case number == "":
		number = "1"
	}

	n, err := exact(text, number)
	if errors.Is(err, errNoNumber) {
		return nil, fmt.Errorf("invalid duration %q: must be a number with a unit, such as 30s or 500ms", text)
	}
	if err != nil {
		return nil, err
	}
	if n.Sign() < 0 {
		return nil, outOfRange(text)
	}
	return n.Mul(n, big.NewRat(int64(unit), 1)), nil
}

func outOfRange(text string) error {
	return fmt.Errorf("duration %q is out of range: must be between 0 and 292 years", text)
}

var (
	// clock matches 01:30:00, optionally preceded by days in Python or Slurm format.
	clock = lazyregexp.New(`(?i)^(?:([0-9]+)(?:-|d|days?,?))?` +
		`([0-9]+):([0-5]?[0-9])(?::([0-5]?[0-9](?:[.,][0-9]+)?))?$`)

	daysHours      = lazyregexp.New(`^([0-9]+)-([0-9]{1,2})$`)
	numberWithUnit = lazyregexp.New(`(?i)^([-+0-9.,'_]*(?:e[-+]?[0-9]+)?)(\pL*)`)
	iso8601        = lazyregexp.New(`(?i)^P((?:[0-9.,]+[YMWD])*)(?:T((?:[0-9.,]+[HMS])+))?$`)
)

// withUnits normalizes a duration to the form 1h30m0s, without whitespace.
func withUnits(text, s string) (string, error) {
	s = strings.ReplaceAll(strings.ReplaceAll(s, " and ", ""), " ", "")
	if otherBase().MatchString(s) {
		return plain(text, s)
	}

	if m := clock().FindStringSubmatch(s); m != nil {
		if m[1] == "" && m[4] == "" {
			return "", fmt.Errorf("ambiguous duration %q: use either %sh%sm or %sm%ss", text, m[2], m[3], m[2], m[3])
		}
		return fmt.Sprintf("0%sd%sh%sm0%ss", m[1], m[2], m[3], m[4]), nil
	}

	if m := daysHours().FindStringSubmatch(s); m != nil {
		return m[1] + "d" + m[2] + "h", nil
	}

	if m := iso8601().FindStringSubmatch(s); m != nil {
		if strings.ContainsAny(m[1], "YMym") {
			return "", noFixedLength(text)
		}
		return m[1] + m[2], nil
	}
	return s, nil
}

func noFixedLength(text string) error {
	return fmt.Errorf("invalid duration %q: months and years have no fixed length; use days, such as 30 days", text)
}

// DurationUnits returns the names of all duration units.
func DurationUnits() []string {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(durations)) {
		if name == "" {
			continue
		}
		names = append(names, name)
		if hasPlural(name) {
			names = append(names, name+"s")
		}
	}
	return names
}

func durationUnit(name string) (time.Duration, bool) {
	if d, ok := durations[name]; ok {
		return d, true
	}
	singular := strings.TrimSuffix(name, "s")
	d, ok := durations[singular]
	return d, ok && hasPlural(singular)
}

// hasPlural reports whether a unit name takes a plural s. For example, min does, but h
// and ms do not.
func hasPlural(name string) bool { return len(name) > 1 && !strings.HasSuffix(name, "s") }

// FormatDuration formats a duration using its two largest units, such as 3m20s or 2d4h.
func FormatDuration(d time.Duration) string {
	switch {
	case d >= 24*time.Hour:
		return fmt.Sprintf("%dd%dh", d/(24*time.Hour), d%(24*time.Hour)/time.Hour)
	case d >= time.Hour:
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	case d >= time.Minute:
		return fmt.Sprintf("%dm%ds", d/time.Minute, d%time.Minute/time.Second)
	}
	return d.Round(100 * time.Millisecond).String()
}

// FormatSeconds formats a measured time with about two significant digits, such as 3.2ms,
// 45s or 2m10s.
func FormatSeconds(seconds float64) string {
	if seconds >= 10 {
		return FormatDuration(time.Duration(seconds+0.5) * time.Second)
	}

	d := time.Duration(seconds * float64(time.Second))
	unit := time.Nanosecond
	for d >= 100*unit {
		unit *= 10
	}
	return d.Round(unit).String()
}
