package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Default sets the default as users would write it, for keys whose variables use another
// representation. If v is nil, the key is unset by default.
func (k *Key) Default(v any) *Key {
	k.initial = v
	k.unset = v == nil
	return k
}

// Null sets the value that null and None stand for, instead of the default.
func (k *Key) Null(v any) *Key {
	k.null = v
	return k.NullInDask(v)
}

// NullInDask sets the value that null and None stand for in Dask's configuration, where they often turn something
// off. Without it, they keep a lower layer's value there.
func (k *Key) NullInDask(v any) *Key {
	k.nullInDask = v
	return k
}

// AnyText marks a free-form string key, for which None and none are ordinary values.
func (k *Key) AnyText() *Key {
	k.anyText = true
	return k
}

// CaseSensitive marks a mapping whose names matter outside gdask, such as environment
// variable names. They keep their case when set through a variable like GDASK_KEY__NAME.
func (k *Key) CaseSensitive() *Key {
	k.caseSensitive = true
	return k
}

// NullRemoves marks a mapping in which null removes a name, such as one of the default's.
func (k *Key) NullRemoves() *Key {
	k.nullRemoves = true
	return k
}

// SeparateItems marks a list whose valid items apply even if Dask's configuration or a
// Dask program also gives invalid ones.
func (k *Key) SeparateItems() *Key {
	k.separateItems = true
	return k
}

// validItems returns the valid items of v, or nil if the key needs all of them to be valid.
func (k *Key) validItems(v any) []string {
	items, err := List(v)
	if !k.separateItems || err != nil {
		return nil
	}

	return slices.DeleteFunc(slices.Clone(items), func(item string) bool {
		_, err := k.read([]string{item})
		return err != nil
	})
}

// LowerCaseInDask lowercases the names when they are set through Dask's environment
// variables, as Dask does.
func (k *Key) LowerCaseInDask() *Key {
	k.lowerInDask = true
	return k
}

// OrElse makes the key inherit the value, or the default, of other when it is not set.
func (k *Key) OrElse(other string) *Key {
	k.other = other
	return k.Default(nil)
}

// OrElseIn is like [Key.OrElse] for the key of the same name in another mapping.
func (k *Key) OrElseIn(mapping string) *Key {
	return k.OrElse(mapping + k.name[strings.LastIndexByte(k.name, '.'):])
}

// Check adds a constraint. f returns advice for an invalid value and "" for a valid one.
func (k *Key) Check(f func(v any) string) *Key {
	k.checks = append(k.checks, f)
	return k
}

// OneOf restricts the value to the given words, in any case, or "".
func (k *Key) OneOf(words ...string) *Key {
	k.AcceptsWords(words...)

	parse := k.parse
	k.parse = func(v any) (any, error) {
		value, err := parse(v)
		text, _ := value.(string)
		for _, w := range words {
			if strings.EqualFold(w, strings.TrimSpace(text)) {
				return w, err
			}
		}
		return value, err
	}

	return k.Check(func(v any) string {
		if text, _ := v.(string); text != "" && !slices.Contains(words, text) {
			return "must be one of " + strings.Join(words, ", ") + textutil.DidYouMean(text, words)
		}
		return ""
	})
}

// Matches restricts the value to "" and strings that match expression.
func (k *Key) Matches(expression, advice string) *Key {
	k.acceptPattern(expression)
	re := compiled(expression)
	return k.Check(func(v any) string {
		if text, _ := v.(string); text != "" && !re.MatchString(text) {
			return advice
		}
		return ""
	})
}

// AtLeast sets the minimum value. For durations, limit is in seconds.
func (k *Key) AtLeast(limit float64) *Key {
	k.restrict("minimum", limit)
	k.atLeastOne = limit == 1
	return k.Check(func(v any) string {
		if number(v) < limit {
			return fmt.Sprintf("must be at least %v", limit)
		}
		return ""
	})
}

// Positive requires a value greater than 0. alternative, such as ", or inf", is appended
// to the error.
func (k *Key) Positive(alternative string) *Key {
	k.restrict("exclusiveMinimum", 0)
	return k.Check(func(v any) string {
		if number(v) > 0 {
			return ""
		}
		return "must be greater than 0" + alternative
	})
}

func number(v any) float64 {
	switch x := v.(type) {
	case int:
		return float64(x)
	case int64:
		return float64(x)
	case time.Duration:
		return x.Seconds()
	}
	return v.(float64)
}

// read parses and validates a value from a layer.
func (k *Key) read(v any) (any, error) {
	if v == nil && k.unset {
		return nil, errNotSet
	}

	value, err := k.parse(v)
	for _, check := range k.checks {
		if err != nil {
			return nil, err
		}
		if advice := check(value); advice != "" {
			err = Advice(advice)
		}
	}
	return value, err
}

// errNotSet is returned by read for a null that unsets the key.
var errNotSet = errors.New("not set")
