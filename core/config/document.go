package config

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/textfile"
)

// document is a parsed YAML or JSON file. Its values are strings, [unquoted.Value],
// lists, mappings, and nil for JSON null.
type document struct {
	path      string
	lastWins  bool // the last duplicate key wins, as in Dask
	values    map[string]any
	lines     map[string]int // line numbers by dotted key
	errs      []*Error
	firstLine map[string]int // line numbers by key as spelled in the file
	budget    *budget
}

// readDocument reads and parses a file.
func readDocument(path string, lastWins bool) (*document, error) {
	text, err := fsutil.ReadSmall(path, maxFileSize>>20)
	if err != nil {
		if inner, ok := errors.AsType[*os.PathError](err); ok { // PathError repeats the path
			err = inner.Err
		}
		return nil, &Error{File: path, text: "cannot read file: " + err.Error(), err: err}
	}
	return parseDocument(path, text, lastWins)
}

func parseDocument(path string, text []byte, lastWins bool) (*document, error) {
	d := &document{path: path, lastWins: lastWins, lines: map[string]int{}, budget: new(budget)}
	if len(text) > maxFileSize {
		return nil, d.exceeds(0, errTooLarge)
	}

	text = textfile.Decode(text)
	if line := firstInvalidUTF8(text); line > 0 {
		return nil, d.errorAt(line, "invalid UTF-8; save the file in UTF-8 encoding")
	}
	text = stripPasteArtifacts(text)

	isJSON := strings.EqualFold(filepath.Ext(path), ".json")
	if isJSON {
		text = quoteNumbers(text)
	}

	line, problem := jsonProblem(text)
	switch {
	case line == 0: // YAML parsers do not accept all JSON
		return d, d.readJSON(text)
	case isJSON && len(bytes.TrimSpace(text)) > 0:
		return nil, d.errorAt(line, "%s", problem)
	}
	return d, d.readYAML(text)
}

func (d *document) errorAt(line int, format string, args ...any) *Error {
	return &Error{File: d.path, Line: line, text: fmt.Sprintf(format, args...)}
}

// notMappingError returns the error for a file whose top level is not a mapping.
func (d *document) notMappingError(line int) *Error {
	return d.errorAt(line, "the file must contain keys and values, such as\n  cluster:\n    n-workers: 4")
}

// exceeds returns the error for a limit that is exceeded at the given line.
func (d *document) exceeds(line int, limit error) *Error {
	m := d.errorAt(line, "%v", limit)
	m.isLimit = true
	return m
}

// set stores a value in m, the mapping at prefix. A duplicate key is an error except in
// Dask's files.
func (d *document) set(m map[string]any, prefix, name string, line int, value func() any) {
	key := join(prefix, name)
	if old, exists := m[name]; exists {
		if !d.lastWins {
			d.errs = append(d.errs,
				d.errorAt(line, "%s is already defined on line %d; merge the two entries", key, d.firstLine[key]))
			return
		}
		d.forgetLines(key, old)
	}

	if d.firstLine == nil {
		d.firstLine = map[string]int{}
	}

	d.firstLine[key] = line
	d.recordLine(key, line)
	m[name] = value()
}

// recordLine records a key's line under both its original and its canonical spelling.
func (d *document) recordLine(key string, line int) {
	for _, spelling := range []string{key, canonical(key)} {
		if d.lines[spelling] == 0 {
			d.lines[spelling] = line
		}
	}
}

// forgetLines removes the recorded lines of a replaced key and its nested keys.
func (d *document) forgetLines(key string, old any) {
	delete(d.lines, key)
	delete(d.lines, canonical(key))

	switch x := old.(type) {
	case map[string]any:
		for name, v := range x {
			d.forgetLines(join(key, name), v)
		}
	case []any:
		for _, v := range x {
			d.forgetLines(key, v)
		}
	}
}

// ReadMapping reads a file that supplies the value of key. Later errors in that value are
// reported with the file's line numbers.
func (l *Loaded) ReadMapping(path, key string) (map[string]any, error) {
	d, err := readDocument(path, false)
	// An unreadable file is reported as an error in the key that names it.
	if m, ok := errors.AsType[*Error](err); ok && m.err != nil {
		return nil, m.err
	}

	l.files = append(l.files, path)
	if err != nil {
		return nil, err
	}

	for subkey, line := range d.lines {
		l.setOrigin(join(key, subkey), origin{source: fromFile, name: path, line: line})
	}

	var errs []error
	for _, m := range d.errs {
		errs = append(errs, m)
	}
	return d.values, l.join(errs)
}
