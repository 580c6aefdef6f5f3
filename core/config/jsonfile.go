package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// jsonProblem returns the line of the first JSON syntax error and advice on fixing it.
// line is 0 if text is valid.
func jsonProblem(text []byte) (line int, problem string) {
	err := json.Unmarshal(text, new(json.RawMessage))
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	if !ok {
		return 0, ""
	}
	if strings.Contains(syntax.Error(), parserDepth) {
		return lineOf(text, syntax.Offset), errTooDeep.Error()
	}

	return lineOf(text, syntax.Offset), "invalid JSON: " + syntax.Error() + "; check this line and the previous one " +
		"for a missing comma or bracket, or an extra comma"
}

// parserDepth is how the JSON and YAML parsers report their own, much higher, depth limit.
const parserDepth = "exceeded max depth"

func lineOf(text []byte, offset int64) int {
	return 1 + bytes.Count(text[:min(int(offset), len(text))], []byte("\n"))
}

// quoteNumbers quotes Infinity and NaN, which Python writes unquoted.
func quoteNumbers(text []byte) []byte {
	return jsonTokens().ReplaceAllFunc(text, func(token []byte) []byte {
		if token[0] == '"' {
			return token // a string, which may contain these words
		}
		return []byte(`"` + string(token) + `"`)
	})
}

// jsonTokens also matches an unterminated string, which would otherwise be scanned again
// from each quote in it.
var jsonTokens = lazyregexp.New(`"(?:[^"\\]|\\.)*"?|-?\bInfinity\b|\bNaN\b`)

// jsonReader reads valid JSON and records the line of each key.
type jsonReader struct {
	*document
	text    []byte
	decoder *json.Decoder
	offset  int64 // position up to which lines have been counted
	breaks  int   // line breaks before offset
	depth   int
	err     error
}

// line returns the decoder's current line.
func (r *jsonReader) line() int {
	offset := r.decoder.InputOffset()
	r.breaks += bytes.Count(r.text[r.offset:offset], []byte("\n"))
	r.offset = offset
	return r.breaks + 1
}

// readJSON sets d's values from JSON.
func (d *document) readJSON(text []byte) error {
	r := &jsonReader{document: d, text: text, decoder: json.NewDecoder(bytes.NewReader(text))}
	r.decoder.UseNumber()

	v := r.value("")
	if r.err != nil {
		return r.err
	}

	values, ok := v.(map[string]any)
	if !ok && v != nil {
		return d.notMappingError(r.line())
	}

	d.values = values
	return nil
}

func (r *jsonReader) value(prefix string) any {
	token, _ := r.decoder.Token() // already validated
	text, _ := token.(string)
	if err := r.budget.spend(len(prefix), len(text)); err != nil {
		r.err = r.exceeds(r.line(), err)
		return nil
	}

	switch x := token.(type) {
	case json.Delim:
		r.depth++
		defer func() { r.depth-- }()

		if r.depth > maxDepth {
			r.err = r.exceeds(r.line(), errTooDeep)
		}

		if x == '[' {
			return r.list(prefix)
		}
		return r.mapping(prefix)
	case json.Number:
		return unquoted.Value{Text: x.String(), YAML: jsonNumber(x)}
	case bool:
		return unquoted.Value{Text: strconv.FormatBool(x), YAML: x}
	}

	return token
}

func jsonNumber(n json.Number) any {
	if i, err := n.Int64(); err == nil {
		return int(i)
	}
	if f, err := n.Float64(); err == nil {
		return f
	}
	return n.String()
}

func (r *jsonReader) list(prefix string) any {
	list := []any{}
	for r.err == nil && r.decoder.More() {
		list = append(list, r.value(prefix))
	}
	_, _ = r.decoder.Token() // closing bracket
	return list
}

func (r *jsonReader) mapping(prefix string) any {
	m := map[string]any{}
	for r.err == nil && r.decoder.More() {
		token, _ := r.decoder.Token()
		name, _ := token.(string)
		line := r.line()
		read := false
		r.set(m, prefix, name, line, func() any {
			read = true
			return r.value(join(prefix, name))
		})

		if !read { // duplicate key
			_ = r.decoder.Decode(new(json.RawMessage)) // already validated
		}
	}

	_, _ = r.decoder.Token()
	return m
}
