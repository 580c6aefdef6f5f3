package config

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// The functions below parse values from files, environment variables and flags.
// Conversions that would hide a mistake, such as 1 to true, are errors. Numbers are
// parsed from the original input and not by YAML's rules, under which 010 is 8.

// Text parses a string, including one that looks like a number.
func Text(v any) (string, error) {
	switch x := v.(type) {
	case string:
		return x, nil
	case unquoted.Value:
		return x.Text, nil
	case int, int64, uint64, bool:
		return fmt.Sprint(x), nil
	case float64:
		return strconv.FormatFloat(x, 'g', -1, 64), nil
	}
	return "", Advice("must be a single string or number")
}

// Bool parses true/false, yes/no and on/off.
func Bool(v any) (bool, error) {
	if on, ok := v.(bool); ok {
		return on, nil
	}

	if text, ok := rawInput(v); ok {
		switch strings.ToLower(strings.TrimSpace(text)) {
		case "true", "yes", "on":
			return true, nil
		case "false", "no", "off":
			return false, nil
		}
	}
	return false, Advice("must be true or false")
}

// rawInput returns the original input if v came from the user and is not a program default.
func rawInput(v any) (string, bool) {
	switch x := v.(type) {
	case string:
		return x, true
	case unquoted.Value:
		return x.Text, true
	}
	return "", false
}

// Int parses an integer. See [units.ParseInt].
func Int(v any) (int, error) {
	switch x := v.(type) {
	case int:
		return x, nil
	case float64:
		if x == math.Trunc(x) && math.Abs(x) < 1<<53 {
			return int(x), nil
		}
	}

	text, ok := rawInput(v)
	if !ok || !strings.ContainsAny(text, digits) {
		return 0, Advice("must be an integer")
	}

	n, err := units.ParseInt(text)
	return int(n), err
}

const digits = "0123456789"

// Number parses a number, which may be infinite. See [units.ParseNumber].
func Number(v any) (float64, error) {
	switch x := v.(type) {
	case float64:
		return x, nil
	case int:
		return float64(x), nil
	}

	text, ok := rawInput(v)
	if !ok {
		return 0, Advice("must be a number")
	}

	f, err := units.ParseNumber(text)
	if err != nil && !strings.ContainsAny(text, digits) {
		err = Advice("must be a number")
	}
	return f, err
}

func fraction(v any) (float64, error) {
	if on, err := Bool(v); err == nil && !on {
		return 0, nil
	}

	f, err := Number(v)
	if err != nil {
		return 0, Advice("must be a number up to 1, or false")
	}
	return f, nil
}

// Bytes parses a size. See [units.ParseBytes]. As in Dask, false means no limit.
func Bytes(v any) (int64, error) {
	if n, ok := v.(int64); ok {
		return n, nil
	}
	if on, err := Bool(v); err == nil && !on {
		return 0, nil
	}

	text, err := Text(v)
	if err != nil {
		return 0, Advice("must be a number of bytes or a size such as 2GiB")
	}
	return units.ParseBytes(text)
}

// Duration parses a duration. See [units.ParseDuration].
func Duration(v any) (time.Duration, error) {
	if d, ok := v.(time.Duration); ok {
		return d, nil
	}

	text, err := Text(v)
	if err != nil {
		return 0, Advice("must be a number of seconds or a duration such as 5m")
	}
	return units.ParseDuration(text)
}

// List parses a list of strings, including the comma-separated form used in environment
// variables and flags.
func List(v any) ([]string, error) {
	var list []string
	switch x := v.(type) {
	case []string:
		return x, nil
	case unquoted.Value:
		return List(x.Text)
	case string:
		for part := range strings.SplitSeq(x, ",") {
			if x != "" {
				list = append(list, strings.TrimSpace(part))
			}
		}
		return list, nil
	case []any:
		for _, item := range x {
			text, err := Text(item)
			if err != nil {
				return nil, err
			}
			list = append(list, text)
		}
		return list, nil
	}

	return nil, Advice("must be a list, such as [a, b]")
}

// Any returns v unchanged.
func Any(v any) (any, error) { return v, nil }

// pairs parses a mapping from space- or comma-separated pairs, such as "GPU=2 MEM=10e9".
func pairs(text string) (map[string]any, bool) {
	m := map[string]any{}
	for _, item := range strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || r == ',' }) {
		name, value, ok := strings.Cut(item, "=")
		if !ok || name == "" {
			return nil, false
		}
		m[name] = value
	}
	return m, true
}

// entryError is an error in one value of a mapping with user-defined names.
type entryError struct {
	name  string
	value any
	err   error
}

func (e *entryError) Error() string { return e.name + ": " + e.err.Error() }

func mapping[T any](v any, parse func(v any) (T, error), nullRemoves bool) (map[string]T, error) {
	m, ok := v.(map[string]any)
	if !ok {
		return nil, Advice("must be a mapping, such as {a: 1}")
	}

	out := make(map[string]T, len(m))
	for name, item := range m {
		x, ok := item.(unquoted.Value)
		isNull := item == nil || (ok && x.YAML == nil && x.Text != "")
		if nullRemoves && isNull {
			continue
		}

		value, err := parse(item)
		if err != nil {
			return nil, &entryError{name: name, value: item, err: err}
		}
		out[name] = value
	}

	return out, nil
}

// initial converts a variable's default to a layer value. Nil maps and slices become nil,
// meaning "not set".
func initial(v any) any {
	x := reflect.ValueOf(v)
	switch {
	case x.Kind() == reflect.Slice && x.IsNil():
		return nil
	case x.Kind() != reflect.Map:
		return v
	case x.IsNil():
		return nil
	}

	m := map[string]any{}
	for name, item := range x.Seq2() {
		m[name.String()] = item.Interface()
	}
	return m
}
