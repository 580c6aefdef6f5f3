package define

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/garbage"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textfile"
)

// items holds a batch's items, and what error messages need to locate them.
type items struct {
	*batch.ItemList
	source   string   // name of the file
	lines    []int32  // of each row
	names    []string // of the CSV columns
	warnings []string

	shortRows map[int]int // the first row that --colsep has split into each number of columns below the most
}

func (f *Flags) readItems(in Input) (*items, error) {
	it := &items{}
	name := cmp.Or(f.eachLine, f.csv)
	var all batch.Items
	var err error
	if f.array != "" {
		if all.Ranges, err = parseArray(f.array); err != nil {
			return nil, usagef("invalid --array: %w", err)
		}
	} else if name != "" {
		var data []byte
		it.source = name

		if name == "-" {
			it.source = "standard input"
			data, err = readAll(in.Stdin, it.source, batch.MaxItemBytes, !f.null)
		} else {
			data, err = readFile(in.path(in.expandHome(name)), batch.MaxItemBytes, !f.null)
		}

		if err != nil {
			return nil, err
		}
		if all, err = it.parse(data, f); err != nil {
			return nil, fmt.Errorf("%s, %w", it.source, err)
		}
	}

	it.ItemList, err = batch.ListItems(all)
	return it, err
}

// readFile returns a file's content, which it decodes if isText is set.
func readFile(name string, limit int, isText bool) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()

	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() > int64(limit) {
		return readAll(file, name, limit, isText)
	}

	data := bytes.NewBuffer(garbage.Exempt(make([]byte, 0, info.Size()+bytes.MinRead))) // allocates only once
	_, err = data.ReadFrom(decodeIf(isText, file))
	return data.Bytes(), err
}

func decodeIf(isText bool, r io.Reader) io.Reader {
	if isText {
		return textfile.NewReader(r)
	}
	return r
}

// readAll is like io.ReadAll, but does not hold two copies of a long input.
func readAll(r io.Reader, name string, limit int, isText bool) ([]byte, error) {
	const minBlock, maxBlock = 64 << 10, 8 << 20

	r = decodeIf(isText, r)
	var blocks [][]byte
	size := 0
	for {
		block := garbage.Exempt(make([]byte, min(max(size, minBlock), maxBlock)))
		n, err := io.ReadFull(r, block)
		blocks = append(blocks, block[:n])
		size += n

		if size > limit {
			return nil, fmt.Errorf("%s exceeds the limit of %d MiB; split it", name, limit>>20)
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			break
		}
		if err != nil {
			return nil, err
		}
	}

	data := garbage.Exempt(make([]byte, 0, size+1)) // the last line may lack its terminator
	for i := range blocks {
		data = append(data, blocks[i]...)
		blocks[i] = nil
		if len(data) > maxBlock {
			debug.FreeOSMemory()
		}
	}
	return data, nil
}

// each calls check for the items, and adds the item's location to an error. Numbers in
// ranges are alike, so it skips most of a large array.
func (it *items) each(check func(index int, fields []string) error) error {
	count := it.Count
	if len(it.Ranges) == 1 {
		count = min(count, 1000)
	} else if len(it.Ranges) > 1 {
		count = min(count, 1_000_000)
	}

	for index := 1; index <= count; index++ {
		if err := check(index, it.Row(index)); err != nil {
			return fmt.Errorf("%s: %w", it.locate(index), err)
		}
	}
	return nil
}

func (it *items) locate(index int) string {
	if it.lines == nil {
		return fmt.Sprintf("task %d", index)
	}
	return fmt.Sprintf("%s, line %d", it.source, it.lines[index-1])
}

var (
	rangeSyntax = lazyregexp.New(`^(-?\d{1,18})(?:-(-?\d{1,18})(?::(\d{1,18}))?)?$`)
	zeroPadded  = lazyregexp.New(`\b0\d`)
)

func parseArray(text string) (ranges []batch.Range, _ error) {
	for part := range strings.SplitSeq(text, ",") {
		m := rangeSyntax().FindStringSubmatch(strings.TrimSpace(part))
		switch {
		case strings.Contains(part, "%"):
			return nil, errors.New("instead of %N, use --limit N")
		case m == nil:
			return nil, fmt.Errorf("%q is not N, FIRST-LAST or FIRST-LAST:STEP", part)
		case zeroPadded().MatchString(part):
			return nil, fmt.Errorf("%q has leading zeros, which would be lost; for padded numbers, pipe seq -w to --each-line -",
				part)
		}

		first, _ := strconv.ParseInt(m[1], 10, 64) // 18 digits cannot overflow
		last, _ := strconv.ParseInt(cmp.Or(m[2], m[1]), 10, 64)
		step, _ := strconv.ParseInt(cmp.Or(m[3], "1"), 10, 64)
		if last < first || step == 0 {
			return nil, fmt.Errorf("%q must count upward, in steps of at least 1", part)
		}

		ranges = append(ranges, batch.Range{
			First: first,
			Step:  step,
			Count: int(min((last-first)/step, batch.MaxTasks)) + 1,
		})
	}

	return ranges, nil
}

// parse returns the items in data, which it overwrites. Its errors start with the line.
func (it *items) parse(data []byte, f *Flags) (batch.Items, error) {
	if f.null {
		return it.splitAtNUL(data), nil
	}
	if i := bytes.IndexByte(data, 0); i >= 0 {
		return batch.Items{}, fmt.Errorf(
			"line %d: contains a NUL byte; save the file as UTF-8, or use --each-line with --null for find -print0",
			lineAt(data, i))
	}
	if f.csv != "" {
		return it.parseCSV(data)
	}
	return it.splitLines(data)
}

func lineAt(data []byte, offset int) int { return 1 + bytes.Count(data[:offset], []byte("\n")) }

// splitLines makes a row of each line that is not blank, in place.
func (it *items) splitLines(data []byte) (batch.Items, error) {
	separator, _ := textfile.Separator(bytes.NewReader(data)) // reading memory cannot fail
	lines := textfile.NewLineReader(bytes.NewReader(data), separator)

	rows := data[:0] // rows never overtake the reader
	it.reserveLines(data, separator)
	for number := int32(1); ; number++ {
		line, err := lines.Next()
		if errors.Is(err, io.EOF) { // reading memory has no other error
			return batch.Items{Columns: 1, Rows: rows}, nil
		}

		if bytes.IndexByte(line, '\r') >= 0 {
			return batch.Items{}, fmt.Errorf(
				"line %d: contains a carriage return; use one kind of line ending, or --null if it is part of the item",
				number)
		}
		if len(bytes.TrimLeft(line, " \t")) > 0 {
			rows = it.appendRow(rows, line, number)
		}
	}
}

// splitAtNUL makes a row of each item that is not empty, in place.
func (it *items) splitAtNUL(data []byte) batch.Items {
	rows := data[:0]
	number := int32(0)
	it.reserveLines(data, 0)
	for item := range bytes.SplitSeq(data, []byte{0}) {
		number++
		if len(item) > 0 {
			rows = it.appendRow(rows, item, number)
		}
	}
	return batch.Items{Columns: 1, Rows: rows}
}

func (it *items) reserveLines(data []byte, separator byte) {
	it.lines = garbage.Exempt(make([]int32, 0, bytes.Count(data, []byte{separator})+1))
}

func (it *items) appendRow(rows, item []byte, line int32) []byte {
	it.lines = append(it.lines, line)
	rows = append(rows, item...)
	return append(rows, 0)
}
