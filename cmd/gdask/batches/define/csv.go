package define

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textfile"
	"github.com/gdask/gdask/sdk/helper/units"
)

var (
	separatorLine = lazyregexp.New(`^"?(?i:sep)=([^"\r\n])"?[,;\t]*\r?(?:\n|$)`) // as Excel reads it
	headerLine    = lazyregexp.New(`^\s*((?:"[^"]*"|[^"\n])*)`)
	quotedText    = lazyregexp.New(`"[^"]*"`)
	decimalComma  = lazyregexp.New(`^-?\d+,\d+$`)
)

// parseCSV uses the delimiter that occurs in the header. If several do, exactly one must fit all rows.
func (it *items) parseCSV(data []byte) (batch.Items, error) {
	// A doubled carriage return is a common mistake with Python's csv module on Windows.
	if doubled := []byte("\r\r\n"); bytes.Contains(data, doubled) {
		data = bytes.ReplaceAll(data, doubled, doubled[1:])
	}

	quoted := false
	for i, c := range data { // encoding/csv does not accept CR as a line ending
		if c == '"' {
			quoted = !quoted
		} else if c == '\r' && !quoted && (i+1 == len(data) || data[i+1] != '\n') {
			data[i] = '\n'
		}
	}

	var delimiters []rune
	if m := separatorLine().FindSubmatch(data); m != nil {
		delimiters = bytes.Runes(m[1])
		data = data[len(bytes.TrimRight(m[0], "\n")):] // the line still counts
	}

	at := headerLine().FindSubmatchIndex(data)
	header := quotedText().ReplaceAllString(string(data[at[2]:at[3]]), "x")
	if delimiters == nil {
		delimiters = slices.DeleteFunc([]rune(",;\t"), func(r rune) bool { return !strings.ContainsRune(header, r) })
		slices.SortStableFunc(delimiters, func(a, b rune) int {
			return strings.Count(header, string(b)) - strings.Count(header, string(a))
		})
	}

	if len(delimiters) == 0 {
		delimiters = []rune{','}
	}

	var found *table
	var firstErr error
	for _, delimiter := range delimiters {
		t := &table{delimiter: delimiter}
		s := string(delimiter)

		// A file that has "a, b" as its header also puts spaces before its values.
		padded := delimiter != '\t' && strings.Contains(header, s) &&
			strings.Count(header, s) == strings.Count(header, s+" ")

		t.rows = data[:0] // rows never overtake the reader
		if len(delimiters) > 1 {
			t.rows = make([]byte, 0, len(data)+1)
		}

		if err := t.read(data, padded); err != nil {
			firstErr = cmp.Or(firstErr, err)
			continue
		}
		if found != nil {
			return batch.Items{}, fmt.Errorf(
				"line %d: the delimiter could be %q or %q; quote the column names, or add a first line such as sep=;",
				lineAt(data, at[2]), found.delimiter, delimiter)
		}
		found = t
	}

	if found == nil {
		return batch.Items{}, firstErr
	}

	it.names = found.names
	it.lines = found.lines
	if found.warning != "" {
		it.warnings = append(it.warnings, it.source+", "+found.warning)
	}
	return batch.Items{Columns: max(1, len(it.names)), Rows: found.rows}, nil
}

// table is a CSV file as read with one delimiter.
type table struct {
	delimiter rune
	header    []string
	names     []string // header without unnamed columns
	rows      []byte
	lines     []int32
	warning   string
}

func (t *table) read(data []byte, padded bool) error {
	r := csv.NewReader(bytes.NewReader(data))
	r.Comma = t.delimiter
	r.FieldsPerRecord = -1
	r.ReuseRecord = true
	r.TrimLeadingSpace = padded
	t.lines = make([]int32, 0, lineAt(data, len(data)))

	blank := " \t\r\n" + string(t.delimiter)
	for {
		start := r.InputOffset()
		record, err := r.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if syntax, ok := errors.AsType[*csv.ParseError](err); ok {
			return fmt.Errorf(`line %d: %w; enclose the field in quotes, and write each quote in it as ""`,
				syntax.StartLine, syntax.Err)
		}
		if err != nil {
			return fmt.Errorf("line 1: %w", err)
		}

		line, _ := r.FieldPos(0)
		switch {
		case len(bytes.TrimLeft(data[start:r.InputOffset()], blank)) == 0: // spreadsheets write an empty row as ;;
		case t.header == nil:
			err = t.setHeader(record)
		default:
			err = t.addRow(record, line)
		}

		if err != nil {
			return fmt.Errorf("line %d: %w", line, err)
		}
	}
}

func (t *table) setHeader(record []string) error {
	for _, name := range record {
		name = strings.TrimSpace(name)
		t.header = append(t.header, name)
		if slices.Contains(t.names, name) {
			return fmt.Errorf("two columns are named %q; the first row must give each column its own name", name)
		}
		if name != "" {
			t.names = append(t.names, name)
		}
	}

	if strings.Trim(strings.Join(t.names, ""), "0123456789.,-") == "" {
		return errors.New("the first row must name the columns, but it has no names; add a header")
	}
	return nil
}

func (t *table) addRow(record []string, line int) error {
	if len(record) != len(t.header) {
		return fmt.Errorf("the row has %s, but the header has %d; fields that contain %q must be quoted",
			units.Count(len(record), "field"), len(t.header), t.delimiter)
	}

	for i, field := range record {
		switch {
		case strings.HasPrefix(field, textfile.ByteOrderMark) && i == 0:
			return errors.New("a byte order mark starts another file here; remove it and that file's header")
		case t.header[i] != "":
			t.rows = append(t.rows, field...)
			t.rows = append(t.rows, 0)
		case i > 0 && strings.TrimSpace(field) != "": // pandas and R write row labels in an unnamed first column
			return fmt.Errorf("column %d has a value but no name; name it in the header", i+1)
		}

		if t.warning == "" && t.delimiter != ',' && strings.Contains(field, ",") && decimalComma().MatchString(field) {
			t.warning = fmt.Sprintf("line %d: numbers such as %s are passed on unchanged, with their comma", line, field)
		}
	}

	t.lines = append(t.lines, int32(line))
	return nil
}
