package configstruct

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
)

// Decode sets cfg, a pointer to a struct, to its defaults and then decodes the JSON
// object data into it. The error joins a [field.Error] for each invalid field.
func Decode(data []byte, cfg any) error {
	if err := setDefaults(cfg); err != nil {
		return err
	}
	return DecodeInto(data, cfg)
}

// DecodeInto is like [Decode] but does not apply defaults. Fields missing from data are
// left unchanged.
func DecodeInto(data []byte, cfg any) error {
	v := reflect.ValueOf(cfg)
	if v.Kind() != reflect.Pointer || v.IsNil() {
		return &json.InvalidUnmarshalError{Type: reflect.TypeOf(cfg)}
	}

	if len(bytes.TrimSpace(data)) == 0 {
		return nil
	}

	var object json.RawMessage
	d := json.NewDecoder(bytes.NewReader(data))
	if err := d.Decode(&object); err != nil {
		return fmt.Errorf("configuration is not valid JSON: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("configuration has trailing data after the JSON object")
	}
	if kindOf(object) != mapping && kindOf(object) != null {
		return errors.New("configuration must be a mapping, such as {NAME: VALUE}")
	}

	var r reader
	r.read("", object, v.Elem())
	if r.more > 0 {
		r.errs = append(r.errs, field.MoreErrors(r.more))
	}
	return errors.Join(r.errs...)
}

// reader decodes a configuration into Go values and collects the errors.
type reader struct {
	errs  []error
	more  int // number of errors beyond field.MaxErrors
	depth int
}

// maxNesting is the maximum nesting depth of mappings and lists. A recursive type allows any
// depth, and each level parses the levels below it again.
const maxNesting = 100

func (r *reader) fail(path string, err error) {
	if len(r.errs) == field.MaxErrors {
		r.more++
		return
	}

	if secrets.IsSecret(path) {
		err = errors.New("invalid value") // the original error may reveal the secret
	}
	if path != "" {
		err = &field.Error{Field: path, Err: err}
	}
	r.errs = append(r.errs, err)
}

// read decodes the field at path into v.
func (r *reader) read(path string, data json.RawMessage, v reflect.Value) {
	if kindOf(data) == null { // same as encoding/json
		if slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Map, reflect.Slice, reflect.Interface}, v.Kind()) {
			v.SetZero()
		}
		return
	}

	if v.Kind() == reflect.Pointer {
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		r.read(path, data, v.Elem())
		return
	}

	switch target := v.Addr().Interface().(type) {
	case *time.Duration:
		r.readText(path, data, "a duration such as 1m30s", func(text string) (err error) {
			*target, err = units.ParseDuration(text)
			return err
		})
		return
	case *units.Bytes:
		r.readText(path, data, "a size such as 64MiB", func(text string) error {
			return target.UnmarshalText([]byte(text))
		})
		return
	case json.Unmarshaler:
		if err := target.UnmarshalJSON(withNanoseconds(data, v.Type())); err != nil {
			r.fail(path, err)
		}
		return
	case encoding.TextUnmarshaler:
		r.readText(path, data, "a string", func(text string) error { return target.UnmarshalText([]byte(text)) })
		return
	}

	if r.depth > maxNesting {
		r.fail(path, fmt.Errorf("values are nested more than %d levels deep; flatten them", maxNesting))
		return
	}

	r.depth++
	defer func() { r.depth-- }()

	switch v.Kind() {
	case reflect.Struct:
		r.readStruct(path, data, v)
	case reflect.Map:
		r.readMap(path, data, v)
	case reflect.Slice, reflect.Array:
		r.readList(path, data, v)
	default:
		if err := readScalar(data, v); err != nil {
			r.fail(path, err)
		}
	}
}

// readText passes a JSON string or number to parse.
func (r *reader) readText(path string, data json.RawMessage, what string, parse func(text string) error) {
	text := string(data)
	switch kindOf(data) {
	case quoted:
		_ = json.Unmarshal(data, &text) // already validated
	case list, mapping:
		r.fail(path, fmt.Errorf("%s is not %s", displayValue(data), what))
		return
	}

	err := parse(text)
	if err != nil && strings.HasPrefix(strings.TrimSpace(text), "-") && what != "a string" {
		err = fmt.Errorf("%s is negative; must be %s", displayValue(data), what)
	}
	if err != nil {
		r.fail(path, err)
	}
}

func (r *reader) readStruct(path string, data json.RawMessage, v reflect.Value) {
	if kindOf(data) != mapping {
		r.fail(path, fmt.Errorf("%s is not a mapping; use the form {NAME: VALUE}", displayValue(data)))
		return
	}

	object := objectOf(data)
	known := fieldsOf(v.Type())
	spellings := map[string]string{} // field name to the name as written
	for _, written := range slices.Sorted(maps.Keys(object)) {
		f := known.find(written)
		if f == nil {
			r.fail(join(path, written), known.unknown(written))
			continue
		}
		if first, duplicate := spellings[f.name]; duplicate {
			r.fail(join(path, written), fmt.Errorf("duplicate of %s; remove one of them", first))
			continue
		}

		spellings[f.name] = written
		r.read(join(path, written), object[written], f.in(v))
	}
}

// unknown returns the error for a name that matches no field.
func (known fields) unknown(name string) error {
	var names []string
	for _, f := range known {
		names = append(names, f.name)
	}

	switch similar := textutil.DidYouMean(name, names); {
	case len(names) == 0:
		return errors.New("unknown key; no keys are accepted here, so remove it")
	case similar != "":
		return errors.New("unknown key" + similar)
	}
	return fmt.Errorf("unknown key; valid keys: %s", strings.Join(names, ", "))
}

func (r *reader) readMap(path string, data json.RawMessage, v reflect.Value) {
	if kindOf(data) != mapping {
		r.fail(path, fmt.Errorf("%s is not a mapping; use the form {NAME: VALUE}", displayValue(data)))
		return
	}

	// Let encoding/json parse the keys, and keep the values raw.
	rawMapType := reflect.MapOf(v.Type().Key(), reflect.TypeFor[json.RawMessage]())
	names := reflect.New(rawMapType)
	if err := json.Unmarshal(data, names.Interface()); err != nil {
		r.fail(path, errors.New("keys must be integers"))
		return
	}

	if v.IsNil() {
		v.Set(reflect.MakeMap(v.Type()))
	}

	for name, item := range names.Elem().Seq2() {
		value := reflect.New(v.Type().Elem()).Elem()
		r.read(join(path, fmt.Sprint(name.Interface())), item.Bytes(), value)
		v.SetMapIndex(name, value)
	}
}

// readList decodes a list. It also accepts a single value or a comma-separated string.
func (r *reader) readList(path string, data json.RawMessage, v reflect.Value) {
	if v.Type().Elem().Kind() == reflect.Uint8 {
		if err := json.Unmarshal(data, v.Addr().Interface()); err != nil {
			r.fail(path, fmt.Errorf("%s is not base64", displayValue(data)))
		}
		return
	}

	items := elements(data)
	if v.Kind() == reflect.Slice {
		v.Set(reflect.MakeSlice(v.Type(), len(items), len(items)))
	} else if len(items) > v.Len() {
		r.fail(path, fmt.Errorf("too many elements: got %d, limit is %d", len(items), v.Len()))
		return
	}

	for i, item := range items {
		itemReader := reader{depth: r.depth}
		itemReader.read("", item, v.Index(i))
		r.more += itemReader.more

		for _, err := range itemReader.errs {
			if _, isField := errors.AsType[*field.Error](err); isField {
				err = fmt.Errorf("element %d: %s", i+1, err) //nolint:errorlint // the path must end at the list, which has a line number
			}
			r.fail(path, err)
		}
	}
}

func elements(data json.RawMessage) (items []json.RawMessage) {
	var text string
	if json.Unmarshal(data, &items) == nil {
		return items
	}
	if json.Unmarshal(data, &text) != nil {
		return []json.RawMessage{data}
	}

	for part := range strings.SplitSeq(text, ",") {
		if item, err := json.Marshal(strings.TrimSpace(part)); err == nil && text != "" {
			items = append(items, item)
		}
	}
	return items
}

func objectOf(data json.RawMessage) map[string]json.RawMessage {
	var object map[string]json.RawMessage
	_ = json.Unmarshal(data, &object) // the caller checked that it is an object
	return object
}

func join(path, name string) string { return strings.TrimPrefix(path+"."+name, ".") }
