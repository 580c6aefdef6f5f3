package define

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/garbage"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

const bom = "\ufeff"

// items holds a batch's items, and what error messages need to locate them.
type items struct {
	*batch.ItemList
	source   string   // name of the file
	lines    []int32  // of each row
	names    []string // of the CSV columns
	warnings []string
	listErr  error // why the arguments after ::: are not items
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
			data, err = readAll(in.Stdin, it.source, batch.MaxItemBytes)
		} else {
			data, err = readFile(in.path(in.expandHome(name)), batch.MaxItemBytes)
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

func readFile(name string, limit int) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()

	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() && info.Size() <= int64(limit) {
		data, err := os.ReadFile(name) // allocates only once
		return garbage.Exempt(data), err
	}
	return readAll(file, name, limit)
}

// readAll is like io.ReadAll, but does not hold two copies of a long input.
func readAll(r io.Reader, name string, limit int) ([]byte, error) {
	const minBlock, maxBlock = 64 << 10, 8 << 20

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
func (it *items) parse(data []byte, f *Flags) (_ batch.Items, err error) {
	if f.null {
		return it.split(data, 0)
	}
	if data, err = decodeText(data); err != nil {
		return batch.Items{}, err
	}
	if i := bytes.IndexByte(data, 0); i >= 0 {
		return batch.Items{}, fmt.Errorf(
			"line %d: contains a NUL byte; save the file as UTF-8, or use --each-line with --null for find -print0",
			lineAt(data, i))
	}
	if f.csv != "" {
		return it.parseCSV(data)
	}

	if text := bytes.TrimRight(data, "\r\n"); !bytes.Contains(text, []byte("\n")) {
		return it.split(text, '\r')
	}
	return it.split(data, '\n')
}

func lineAt(data []byte, offset int) int { return 1 + bytes.Count(data[:offset], []byte("\n")) }

// split makes a row of each line that is not blank, in place.
func (it *items) split(data []byte, separator byte) (batch.Items, error) {
	rows := data[:0]
	number := int32(0)
	it.lines = garbage.Exempt(make([]int32, 0, bytes.Count(data, []byte{separator})+1))

	for line := range bytes.SplitSeq(data, []byte{separator}) {
		number++

		if separator != 0 {
			line = bytes.TrimPrefix(bytes.TrimRight(line, "\r"), []byte(bom)) // concatenated files have several
			if bytes.IndexByte(line, '\r') >= 0 {
				return batch.Items{}, fmt.Errorf(
					"line %d: contains a carriage return; use one kind of line ending, or --null if it is part of the item",
					number)
			}
			if len(bytes.TrimLeft(line, " \t")) == 0 {
				continue
			}
		}

		if len(line) > 0 {
			rows = append(rows, line...)
			rows = append(rows, 0)
			it.lines = append(it.lines, number)
		}
	}

	return batch.Items{Columns: 1, Rows: rows}, nil
}

// decodeText removes a byte order mark, and converts UTF-16 to UTF-8.
func decodeText(data []byte) ([]byte, error) {
	var order binary.ByteOrder = binary.LittleEndian
	if bytes.HasPrefix(data, []byte("\xfe\xff")) {
		order = binary.BigEndian
	} else if !bytes.HasPrefix(data, []byte("\xff\xfe")) {
		return bytes.TrimPrefix(data, []byte(bom)), nil
	}

	// A name in another encoding can start with the same bytes. In UTF-16, a newline has a NUL.
	if len(data) > 2 && bytes.IndexByte(data, 0) < 0 {
		if len(data)%2 == 0 && data[len(data)-1] != '\n' {
			return nil, errors.New("line 1: cannot tell whether this is UTF-16; end the file with a newline")
		}
		return data, nil
	}

	out := make([]byte, 0, len(data)/2)
	for data = data[2:]; len(data) > 1; data = data[2:] {
		r := rune(order.Uint16(data))
		if utf16.IsSurrogate(r) {
			if len(data) < 4 {
				break
			}
			r = utf16.DecodeRune(r, rune(order.Uint16(data[2:])))
			if r == utf8.RuneError {
				break
			}
			data = data[2:]
		}
		out = utf8.AppendRune(out, r)
	}

	if len(data) > 0 {
		return nil, fmt.Errorf("line %d: invalid UTF-16; save the file as UTF-8", lineAt(out, len(out)))
	}

	return out, nil
}
