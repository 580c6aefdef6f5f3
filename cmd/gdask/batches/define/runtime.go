package define

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

const (
	maxFieldFile = 16 << 20 // the spec is sent with every task
	structured   = "JSON"   // the kind of lists and mappings, which no template can produce
)

// schema is a JSON Schema. The nil schema accepts everything.
type schema map[string]any

func (s schema) sub(keyword string) schema {
	m, _ := s[keyword].(map[string]any)
	return m
}

func (s schema) field(name string) schema {
	if known := s.sub("properties").sub(name); known != nil {
		return known
	}
	return s.sub("additionalProperties")
}

// kind returns the template type for values of the schema, or structured.
func (s schema) kind() string {
	name := s["type"]
	if list, ok := name.([]any); ok {
		list = slices.DeleteFunc(slices.Clone(list), func(t any) bool { return t == "null" })
		if len(list) == 1 {
			name = list[0]
		}
	}

	switch name, _ := name.(string); name {
	case "array", "object":
		return structured
	case placeholder.String, placeholder.Integer, placeholder.Number, placeholder.Boolean:
		if s["format"] == "binary" {
			return placeholder.Bytes
		}
		return name
	}

	return placeholder.Auto
}

// fieldParser converts the value of one FIELD=VALUE argument.
type fieldParser struct {
	*parser
	name      string
	fromFile  bool
	hasOthers bool // whether the tasks get their item apart from "key": {}
	inMapping bool // whether the value is that of a key, where {} often means no options
}

// runtimeSpec defines a template of the spec for a worker class's runtime.
func (f *Flags) runtimeSpec(d *Definition, p *parser, args []string, in Input) error {
	d.Request.Label = f.Runtime
	err := buildSpec(d, p, args, in)
	if err == nil {
		return nil
	}

	text := err.Error()
	for _, prefix := range []string{"spec has an ", "spec is ", "spec "} {
		text = strings.TrimPrefix(text, prefix)
	}
	if !strings.HasSuffix(text, "?") {
		text += "."
	}
	return usagef("runtime %s: %s See gdask submit --runtime %[1]s --help", f.Runtime, text)
}

func buildSpec(d *Definition, p *parser, args []string, in Input) (err error) {
	var s schema
	if json.Unmarshal(in.Schema, &s) != nil {
		p.warnf("no schema is known for runtime %s, so values that are valid JSON are sent as JSON, and only workers check them",
			d.Request.Runtime)
	}

	others := p.probe().parse(emptyValue().ReplaceAllString(strings.Join(args, " "), ""))
	spec := map[string]any{}
	identity := []string{}
	for _, arg := range args {
		name, text, ok := strings.Cut(arg, "=")
		if _, repeated := spec[name]; repeated {
			return fmt.Errorf("field %q is given twice", name)
		}
		if !ok || name == "" || name == placeholder.Mark {
			return fmt.Errorf("argument %q is not FIELD=VALUE or FIELD=@FILE", arg)
		}

		fp := fieldParser{parser: p, name: name, fromFile: strings.HasPrefix(text, "@") && !strings.HasPrefix(text, "@@")}
		fp.hasOthers = !isConstant(others)
		text = strings.TrimPrefix(text, "@")

		if fp.fromFile {
			if text, err = fp.read(in, text, s.field(name)); err != nil {
				return fmt.Errorf("field %q: %w", name, err)
			}
		}

		identity = append(identity, fmt.Sprintf("%s=%t %s", name, fp.fromFile, text))
		if spec[name], err = fp.value(text, s.field(name)); err != nil {
			return err
		}
	}

	d.identify("command", slices.Sorted(slices.Values(identity))...)
	if d.Request.Spec, err = msgp.AppendIntf(nil, spec); err != nil || d.Tasks == 0 {
		return err
	}

	// Items cannot change the spec's structure, and their types are already checked.
	first, err := placeholder.Fill(d.Request.Spec, 1, p.Row(1))
	if err != nil {
		return err
	}
	return placeholder.Check(first, s)
}

func (p fieldParser) read(in Input, name string, s schema) (string, error) {
	if !isConstant(p.parse(name)) {
		return "", fmt.Errorf("the file name %s cannot have placeholders, because it is read once for all tasks", name)
	}

	data, err := readFile(in.path(in.expandHome(name)), maxFieldFile, s.kind() != placeholder.Bytes)
	return string(data), err
}

var jsonStart = lazyregexp.New(`^\s*(\[|\{\s*")`)

func (p fieldParser) value(text string, s schema) (any, error) {
	kind := s.kind()
	marked := p.markNumbers(text)
	switch {
	case kind == placeholder.String || kind == placeholder.Bytes:
	case kind == placeholder.Auto && p.fromFile:
		kind = placeholder.String
	case text == "{}" && kind != structured && p.Columns+len(p.Ranges) > 0:
	case json.Valid([]byte(marked)) && utf8.ValidString(text):
		var value any
		decoder := json.NewDecoder(strings.NewReader(marked))
		decoder.UseNumber()
		if err := decoder.Decode(&value); err != nil {
			return nil, err
		}
		return p.convert(value, s)
	case kind == structured || jsonStart().MatchString(text):
		return nil, fmt.Errorf(`field %q is not valid JSON; placeholders for text must be inside quotes, as in '%[1]s=["{}"]'`, p.name)
	}

	return p.scalar(text, kind)
}

// numberMark starts a JSON string that stands for an unquoted placeholder.
const numberMark = "\x00number:"

var emptyValue = lazyregexp.New(`":\s*\{\}`)

var jsonToken = lazyregexp.New(`"(\\.|[^"\\])*"|([^\s"{}\[\],:]|\{[^{}"]*\})+`)

// markNumbers turns the unquoted placeholders in a list or mapping into marked strings.
func (p fieldParser) markNumbers(text string) string {
	if p.fromFile || !jsonStart().MatchString(text) {
		return text
	}

	return jsonToken().ReplaceAllStringFunc(text, func(token string) string {
		if token[0] == '"' || isConstant(p.probe().parse(token)) {
			return token
		}
		quoted, _ := json.Marshal(numberMark + token) // cannot fail for a string
		return string(quoted)
	})
}

// number converts an unquoted placeholder.
func (p fieldParser) number(text string, s schema) (any, error) {
	kind := s.kind()
	if text == "{}" && kind == structured {
		return map[string]any{}, nil
	}
	if text == "{}" && kind == placeholder.Auto && p.inMapping && p.hasOthers {
		p.warnf("{} in field %q is an empty mapping; for the item as a number, choose another placeholder, as in -I %%", p.name)
		return map[string]any{}, nil
	}

	if kind != placeholder.Integer {
		kind = placeholder.Number
	}

	value, err := p.scalar(text, kind)
	if err != nil {
		return nil, fmt.Errorf(`%w; write "%s" for text, or { } for an empty mapping`, err, text)
	}
	return value, nil
}

// convert replaces the strings in a JSON value with templates of the types that the schema expects.
func (p fieldParser) convert(value any, s schema) (_ any, err error) {
	switch v := value.(type) {
	case json.Number:
		return p.scalar(string(v), placeholder.Number)
	case string:
		if text, ok := strings.CutPrefix(v, numberMark); ok {
			return p.number(text, s)
		}
		if kind := s.kind(); kind != structured && kind != placeholder.Auto {
			return p.scalar(v, kind)
		}
		return p.scalar(v, placeholder.String)
	case []any:
		p.inMapping = false
		for i := 0; i < len(v) && err == nil; i++ {
			v[i], err = p.convert(v[i], s.sub("items"))
		}
	case map[string]any:
		p.inMapping = true
		for _, key := range slices.Sorted(maps.Keys(v)) {
			if key == placeholder.Mark || (!p.fromFile && !isConstant(p.parse(key))) {
				return nil, fmt.Errorf("field %q has the key %q, but only values can have placeholders", p.name, key)
			}
			v[key], err = p.convert(v[key], s.field(key))
			if err != nil {
				break
			}
		}
	}

	return value, err
}

// scalar returns text as a value of the given kind, or as a template that gives one for every item.
func (p fieldParser) scalar(text, kind string) (any, error) {
	convert := func(text string) (any, error) {
		value, err := placeholder.Convert(kind, text)
		if err != nil {
			return nil, fmt.Errorf("field %q is %.80q, %w", p.name, text, err)
		}
		if kind != placeholder.Bytes && !utf8.ValidString(text) {
			return nil, fmt.Errorf("field %q is not valid UTF-8", p.name)
		}
		return value, nil
	}
	if p.fromFile {
		return convert(text)
	}

	t := p.parse(text)
	t.Type = kind
	if isConstant(t) {
		return convert(text)
	}

	return t, p.each(func(index int, fields []string) error {
		_, err := convert(expand(t, index, fields))
		return err
	})
}

// RuntimeHelp describes the arguments of a runtime that has the given JSON Schema.
func RuntimeHelp(name string, schemaJSON []byte) string {
	var s schema
	_ = json.Unmarshal(schemaJSON, &s) // the text below covers a missing schema

	var b bytes.Buffer
	fmt.Fprintf(&b, "Usage:\n  gdask submit --runtime %s [flags] -- FIELD=VALUE...\n\n"+
		"Write lists and mappings as JSON. A placeholder is text inside quotes, and otherwise a number.\n"+
		"FIELD=@FILE reads a value from a file, without placeholders. Write @@ for a value that starts with @.\n\n", name)

	properties := s.sub("properties")
	if len(properties) == 0 {
		return textutil.Escape(b.String() + "The runtime does not describe any fields.\n")
	}

	b.WriteString("Fields:\n")

	w := tabwriter.NewWriter(&b, 0, 0, 3, ' ', 0)
	required, _ := s["required"].([]any)
	for _, field := range slices.Sorted(maps.Keys(properties)) {
		p := properties.sub(field)
		doc, _ := p["description"].(string)
		if slices.Contains(required, any(field)) {
			doc += " (required)"
		} else if value, err := json.Marshal(p["default"]); err == nil && p["default"] != nil {
			doc += fmt.Sprintf(" (default %s)", value)
		}
		_, _ = fmt.Fprintf(w, "  %s\t%s\t%s\n", field, p.describe(), strings.Join(strings.Fields(doc), " "))
	}

	_ = w.Flush() // writing to a buffer cannot fail
	return textutil.Escape(b.String())
}

func (s schema) describe() string {
	switch format, _ := s["format"].(string); {
	case s.sub("items") != nil:
		return "list of " + s.sub("items").describe()
	case s.kind() == placeholder.Auto:
		return "any"
	default:
		return cmp.Or(format, s.kind())
	}
}
