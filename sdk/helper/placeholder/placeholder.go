// Package placeholder implements the templates from which workers make the run specs of a
// batch's tasks. The client parses placeholders such as {/.}, so workers only substitute.
//
// # Format
//
// A batch's spec is a msgpack value in which any value may be a template, a map with one entry:
//
//	{"__Template__": [TYPE, PART, ...]}
//
// A PART is a literal string or a pair [FIELD, MODIFIER]. FIELD is the position of one of the
// item's fields, from 1, or 0 for the task's index. MODIFIER is one of [Modifiers]. The parts
// are concatenated and converted to TYPE, which is one of the constants below. Strings may
// hold any bytes. The index can have the modifier [Offset] instead.
//
// Stored batches are read by later releases, so types and modifiers may be added but must
// never change. One that a worker does not know is an error.
package placeholder

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/internal/runtimespec"
)

// Mark is the only key of a map that is a template.
const Mark = "__Template__"

// marker is the encoding of a template up to its array.
const marker = "\x81\xac" + Mark

// The types of templates.
const (
	String  = "string"
	Bytes   = "bytes"
	Integer = "integer"
	Number  = "number"
	Boolean = "boolean"
	Auto    = "auto" // a number or boolean if the text is one in JSON, and otherwise a string
	Path    = "path" // a string; the first part is omitted if the others form an absolute path
)

// Modifiers select a part of a path, as in GNU parallel: the base name without its
// extension, the directory, the base name, the path without its extension, or all of it.
var Modifiers = []string{"/.", "//", "/", ".", ""}

// Offset is a modifier of the index. It turns the part before it into a number that counts up from the first task.
const Offset = "+"

// A Part is a placeholder, or the literal Text if that is not empty.
type Part struct {
	Text     string
	Field    int // from 1; 0 is the task's index
	Modifier string
}

// A Template is a value that depends on the item.
type Template struct {
	Type  string
	Parts []Part
}

// MarshalMsg implements msgp.Marshaler.
func (t Template) MarshalMsg(b []byte) ([]byte, error) {
	b = msgp.AppendArrayHeader(append(b, marker...), uint32(1+len(t.Parts)))
	b = msgp.AppendString(b, t.Type)

	for _, p := range t.Parts {
		if p.Text != "" {
			b = msgp.AppendString(b, p.Text)
		} else {
			b = msgp.AppendArrayHeader(b, 2)
			b = msgp.AppendInt(b, p.Field)
			b = msgp.AppendString(b, p.Modifier)
		}
	}
	return b, nil
}

// readTemplate reads the array that follows a marker, and appends its parts to parts.
func readTemplate(b []byte, parts []Part) (t Template, rest []byte, err error) {
	n, b, err := msgp.ReadArrayHeaderBytes(b)
	if err != nil || n == 0 {
		return t, nil, errors.New("a template has no type")
	}

	t.Type, b, err = msgp.ReadStringBytes(b)

	for ; n > 1 && err == nil; n-- {
		var p Part
		if bytes.HasPrefix(b, []byte{0x92}) { // an array of two
			p.Field, b, err = msgp.ReadIntBytes(b[1:])
			if err == nil {
				p.Modifier, b, err = msgp.ReadStringBytes(b)
			}
		} else {
			p.Text, b, err = msgp.ReadStringBytes(b)
			if p.Text == "" {
				continue
			}
		}
		parts = append(parts, p)
	}

	t.Parts = parts
	return t, b, err
}

// Pattern returns the text of a msgpack value that is a template, with "{}" for each placeholder.
func Pattern(value []byte) (pattern string, isTemplate bool) {
	rest, isTemplate := bytes.CutPrefix(value, []byte(marker))
	if !isTemplate {
		return "", false
	}

	t, _, _ := readTemplate(rest, nil) // Fill fails for an invalid one
	for _, p := range t.Parts {
		pattern += cmp.Or(p.Text, "{}")
	}
	return pattern, true
}

// Fill returns the msgpack value spec with its templates replaced for one item. index is the
// item's position, from 1. It does not modify spec, and may return it.
func Fill(spec []byte, index int, fields []string) ([]byte, error) {
	if !bytes.Contains(spec, []byte(marker)) {
		return spec, nil
	}

	out := make([]byte, 0, len(spec)+128)
	pending := spec

	// One value replaces another, so containers keep their lengths and nesting can be ignored.
	for b := spec; len(b) > 0; {
		var err error
		switch kind := msgp.NextType(b); {
		case bytes.HasPrefix(b, []byte(marker)):
			out = append(out, pending[:len(pending)-len(b)]...)
			var t Template
			if t, b, err = readTemplate(b[len(marker):], make([]Part, 0, 8)); err == nil {
				out, err = t.appendValue(out, index, fields)
			}
			pending = b
		case kind == msgp.MapType:
			_, b, err = msgp.ReadMapHeaderBytes(b)
		case kind == msgp.ArrayType:
			_, b, err = msgp.ReadArrayHeaderBytes(b)
		default:
			b, err = msgp.Skip(b)
		}

		if err != nil {
			return nil, fmt.Errorf("cannot fill in the placeholders: %w", err)
		}
	}

	return append(out, pending...), nil
}

func (t Template) appendValue(b []byte, index int, fields []string) ([]byte, error) {
	text, err := t.Expand(index, fields)
	if err != nil {
		return nil, err
	}

	value, err := Convert(t.Type, text)
	if err != nil {
		return nil, err
	}
	return msgp.AppendIntf(b, value)
}

// Expand returns the text of the template for one item.
func (t Template) Expand(index int, fields []string) (string, error) {
	texts := make([]string, 0, 8)
	for _, p := range t.Parts {
		if last := len(texts) - 1; p.Field == 0 && p.Modifier == Offset && last >= 0 {
			first, err := strconv.Atoi(texts[last])
			if err != nil {
				return "", fmt.Errorf("the modifier %s needs a number: %w", Offset, err)
			}
			texts[last] = strconv.Itoa(first + index - 1)
			continue
		}

		text, err := p.expand(index, fields)
		if err != nil {
			return "", err
		}
		texts = append(texts, text)
	}

	if t.Type == Path && len(texts) > 0 && filepath.IsAbs(strings.Join(texts[1:], "")) {
		texts = texts[1:]
	}
	return strings.Join(texts, ""), nil
}

func (p Part) expand(index int, fields []string) (string, error) {
	switch {
	case p.Text != "":
		return p.Text, nil
	case p.Field < 0 || p.Field > len(fields):
		return "", fmt.Errorf("the item has no field %d", p.Field)
	case p.Field == 0:
		return strconv.Itoa(index), nil
	}

	s := fields[p.Field-1]
	_, base := path.Split(s)
	extension := 0
	if n := len(path.Ext(base)); n > 1 {
		extension = n
	}

	switch p.Modifier {
	case "":
		return s, nil
	case ".":
		return s[:len(s)-extension], nil
	case "/":
		return base, nil
	case "/.":
		return base[:len(base)-extension], nil
	case "//": // like dirname; path.Dir would resolve "..", which is wrong after a symbolic link
		dir, _ := path.Split(strings.TrimRight(s, "/"))
		dir = strings.TrimRight(dir, "/")
		if dir != "" {
			return dir, nil
		}
		if path.IsAbs(s) {
			return "/", nil
		}
		return ".", nil
	}

	return "", fmt.Errorf("unknown modifier %q; upgrade the worker", p.Modifier)
}

// Convert converts text to a value of the given template type. Its errors omit the text.
func Convert(kind, text string) (any, error) {
	word := strings.TrimSpace(text)
	switch kind {
	case String, Path:
		return text, nil
	case Bytes:
		return []byte(text), nil
	case Auto:
		if text == "true" || text == "false" {
			return text == "true", nil
		}
		if n, err := Convert(Number, text); err == nil && word == text && json.Valid([]byte(text)) {
			return n, nil
		}
		return text, nil
	case Boolean:
		if b, err := strconv.ParseBool(word); err == nil {
			return b, nil
		}
		return nil, errors.New("expected true or false")
	case Integer, Number:
		if n, err := strconv.ParseInt(word, 10, 64); err == nil {
			return n, nil
		}
		if n, err := strconv.ParseUint(word, 10, 64); err == nil {
			return n, nil
		}

		f, err := strconv.ParseFloat(word, 64)
		isFloat := err == nil && strings.ContainsAny(word, ".eE") // not a rounded integer, Inf or NaN
		switch {
		case isFloat && kind == Number:
			return f, nil
		case isFloat && f == math.Trunc(f) && math.Abs(f) < 1<<53:
			return int64(f), nil
		case kind == Number:
			return nil, errors.New("expected a number such as 2 or 0.5")
		}

		return nil, errors.New("expected a 64-bit integer")
	}

	return nil, fmt.Errorf("unknown type %q; upgrade the worker", kind)
}

// Check checks a spec that Fill returned against a runtime's JSON Schema, which may be nil.
func Check(filled []byte, schema map[string]any) error {
	value, _, err := msgp.ReadIntfBytes(filled)
	if err != nil {
		return err
	}

	spec, err := runtimespec.New(value, nil)
	if err != nil {
		return err
	}
	return spec.Check(schema)
}
