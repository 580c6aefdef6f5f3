package configstruct

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"time"
)

// setDefaults applies the default tags of a struct and its nested structs. cfg is a
// pointer to the struct.
func setDefaults(cfg any) error {
	v := reflect.ValueOf(cfg).Elem()
	if v.Kind() != reflect.Struct {
		return nil
	}
	return setFields(v)
}

func setFields(v reflect.Value) error {
	for i := range v.NumField() {
		f := v.Type().Field(i)
		text, ok := f.Tag.Lookup("default")
		switch {
		case !ok && f.Type.Kind() == reflect.Struct && (f.IsExported() || promoted(f)):
			if err := setFields(v.Field(i)); err != nil {
				return err
			}
		case ok && f.IsExported():
			if err := setDefault(v.Field(i), text); err != nil {
				return fmt.Errorf("default %q of field %s: %w", text, f.Name, err)
			}
		}
	}

	return nil
}

func setDefault(v reflect.Value, text string) error {
	if d, ok := reflect.TypeAssert[*time.Duration](v.Addr()); ok { // defaults may be negative
		if parsed, err := time.ParseDuration(text); err == nil {
			*d = parsed
			return nil
		}
	}

	var r reader
	r.read("", defaultJSON(v.Type(), text), v)
	return errors.Join(r.errs...)
}

// defaultJSON converts a default tag to JSON. In tags, strings and values such as 64KiB
// are unquoted.
func defaultJSON(t reflect.Type, text string) json.RawMessage {
	if t.Kind() != reflect.String && json.Valid([]byte(text)) {
		return json.RawMessage(text)
	}

	quoted, err := json.Marshal(text)
	if err != nil {
		return nil
	}
	return quoted
}
