package configstruct

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"

	"github.com/gdask/gdask/sdk/helper/units"
)

// kind is the type of a JSON value.
type kind int

const (
	number kind = iota
	quoted
	boolean
	null
	list
	mapping
)

func kindOf(data json.RawMessage) kind {
	switch data[0] {
	case '"':
		return quoted
	case 't', 'f':
		return boolean
	case 'n':
		return null
	case '[':
		return list
	case '{':
		return mapping
	}
	return number
}

// displayValue formats a value for an error message.
func displayValue(data json.RawMessage) string {
	switch kindOf(data) {
	case list:
		return "a list"
	case mapping:
		return "a mapping"
	}
	return string(data)
}

// readScalar decodes a string, number or boolean.
func readScalar(data json.RawMessage, v reflect.Value) error {
	switch k := kindOf(data); {
	case v.Kind() == reflect.String:
		if k == number || k == boolean {
			return fmt.Errorf("%s is not a string; put it in quotes", data)
		}
		if k != quoted {
			return fmt.Errorf("%s is not a string", displayValue(data))
		}
	case v.Kind() == reflect.Bool:
		if k != boolean {
			return fmt.Errorf("%s is not a boolean; must be true or false", displayValue(data))
		}
	case v.CanInt(), v.CanUint(), v.CanFloat():
		if k != number && k != quoted {
			return fmt.Errorf("%s is not a number", displayValue(data))
		}
		return readNumber(data, v)
	}

	return json.Unmarshal(data, v.Addr().Interface())
}

// readNumber decodes a number. It may be given as a string, because JSON has no infinity
// and users write values like 4k.
func readNumber(data json.RawMessage, v reflect.Value) error {
	if json.Unmarshal(data, v.Addr().Interface()) == nil {
		return nil
	}

	text := string(data)
	if kindOf(data) == quoted {
		_ = json.Unmarshal(data, &text) // already validated
	}

	if v.CanFloat() {
		f, err := units.ParseNumber(text)
		if err != nil {
			return err
		}
		if v.OverflowFloat(f) && !math.IsInf(f, 0) {
			return fmt.Errorf("%s is too large", data)
		}

		v.SetFloat(f)
		return nil
	}

	n, err := units.ParseAmount(text)
	switch {
	case err != nil:
		return err
	case v.CanUint() && n < 0:
		return fmt.Errorf("%s is negative; must be at least 0", data)
	case v.CanUint() && v.OverflowUint(uint64(n)):
		return fmt.Errorf("%s is too large; must be at most %d", data, uint64(math.MaxUint64)>>(64-v.Type().Bits()))
	case v.CanUint():
		v.SetUint(uint64(n))
	case v.OverflowInt(n):
		limit := int64(math.MaxInt64) >> (64 - v.Type().Bits())
		return fmt.Errorf("%s is out of range; must be between %d and %d", data, -limit-1, limit)
	default:
		v.SetInt(n)
	}

	return nil
}
