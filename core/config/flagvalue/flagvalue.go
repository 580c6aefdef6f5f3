// Package flagvalue provides flags that are parsed like configuration values: 1e3 is a
// number, 30 and "5 minutes" are durations, and "no" is false.
package flagvalue

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/gdask/gdask/sdk/helper/units"
)

// Int adds an integer flag whose value is read through its configuration key.
func Int(f *pflag.FlagSet, name string, value int, usage string) {
	IntVar(f, new(int), name, "", value, usage)
}

// IntVar adds an integer flag that sets *p. short is a one-letter shorthand, or "".
func IntVar(f *pflag.FlagSet, p *int, name, short string, value int, usage string) {
	parse := func(text string) (int, error) {
		n, err := units.ParseInt(text)
		return int(n), err
	}
	add(f, p, "int", parse, strconv.Itoa, name, short, value, usage)
}

// DurationVar adds a duration flag that sets *p. A bare number means seconds.
func DurationVar(f *pflag.FlagSet, p *time.Duration, name string, value time.Duration, usage string) {
	add(f, p, "duration", units.ParseDuration, time.Duration.String, name, "", value, usage)
}

// Bool adds a boolean flag whose value is read through its configuration key.
func Bool(f *pflag.FlagSet, name string, value bool, usage string) {
	BoolVar(f, new(bool), name, value, usage)
}

// BoolVar adds a boolean flag that sets *p.
func BoolVar(f *pflag.FlagSet, p *bool, name string, value bool, usage string) {
	add(f, p, "bool", parseBool, strconv.FormatBool, name, "", value, usage)
	f.Lookup(name).NoOptDefVal = "true"
}

func parseBool(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "yes", "on", "1", "t", "y":
		return true, nil
	case "false", "no", "off", "0", "f", "n":
		return false, nil
	}
	return false, errors.New("must be true or false")
}

func add[T any](
	f *pflag.FlagSet, p *T, kind string, parse func(string) (T, error), format func(T) string,
	name, short string, value T, usage string,
) {
	*p = value

	f.VarP(&flag[T]{
		p:       p,
		initial: value,
		kind:    kind,
		parse:   parse,
		format:  format,
		text:    format(value),
	}, name, short, usage)
}

// flag implements pflag.Value.
type flag[T any] struct {
	p       *T
	initial T
	kind    string // pflag's type name
	parse   func(string) (T, error)
	format  func(T) string
	text    string // as typed, so that the configuration key parses the same input
}

func (v *flag[T]) String() string { return v.text }
func (v *flag[T]) Type() string   { return v.kind }

// Set parses a value. Python's None selects the default.
func (v *flag[T]) Set(text string) error {
	if slices.Contains([]string{"None", "none", "null"}, text) {
		*v.p = v.initial
		v.text = text
		return nil
	}

	value, err := v.parse(text)
	if err != nil {
		return err
	}

	*v.p = value
	v.text = text
	if v.kind == "bool" { // flags accept more spellings than keys, such as 1
		v.text = v.format(value)
	}
	return nil
}
