package gdask

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"os"
	"path/filepath"
	"sync"

	"github.com/gdask/gdask/sdk/internal/warnings"
)

// A FilePart is a range of whole lines in a file. Pass it to a task, whose worker must see the
// file under the same path. Only the part with Offset 0 contains a header line.
type FilePart struct {
	Path           string // absolute
	Offset, Length int64  // in bytes
}

// SplitLines divides a text file into parts of about size bytes, each extended to
// the end of its last line. It reads only around the boundaries, and so cannot tell whether a
// newline is inside a quoted CSV field. An empty file has no parts.
//
// A gzip or zstd file cannot be read from the middle, so it is one part, which [FilePart.Lines]
// decompresses. A file with other compression is an error, here if it exceeds size, and otherwise in Lines.
// A UTF-16 file with a byte order mark is also one part.
func SplitLines(path string, size int64) ([]FilePart, error) {
	if size < 1 {
		return nil, fmt.Errorf("gdask: cannot split %s into parts of %d bytes: the size must be at least 1", path, size)
	}

	path, err := filepath.Abs(path) // workers may have another working directory
	if err != nil {
		return nil, err
	}

	file, total, err := openRegular(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()

	head, format, err := readHead(file)
	if err != nil {
		return nil, err
	}
	if format != nil && format.newReader == nil && total > size { // a program can decompress a whole file itself
		return nil, fmt.Errorf("gdask: split %s: %w", path, format.unsupported())
	}
	if format != nil || isUTF16(head) {
		return []FilePart{{Path: path, Length: total}}, nil
	}

	var parts []FilePart
	for offset := int64(0); offset < total; {
		last := offset + min(size, total-offset) - 1
		rest, err := bufio.NewReader(io.NewSectionReader(file, last, total-last)).ReadBytes('\n')
		if err != nil && (!errors.Is(err, io.EOF) || len(rest) == 0) {
			return nil, fmt.Errorf("gdask: split %s: %w", path, err)
		}

		end := last + int64(len(rest))
		parts = append(parts, FilePart{Path: path, Offset: offset, Length: end - offset})
		offset = end
	}
	return parts, nil
}

func openRegular(path string) (file *os.File, size int64, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, 0, err
	}
	if !info.Mode().IsRegular() {
		return nil, 0, fmt.Errorf("gdask: cannot read %s in parts: it is not a regular file; use Task.Stream for pipes", path)
	}

	file, err = os.Open(path)
	return file, info.Size(), err
}

// Open returns a reader for the part's bytes, as they are stored. Unlike [FilePart.Lines], it does not
// decompress, and warns once if the file is compressed.
func (p FilePart) Open() (io.ReadCloser, error) {
	r, err := p.open()
	if err != nil {
		return nil, err
	}

	if r.format != nil {
		compressedWarning.Do(func() {
			warnings.Print("gdask: warning: FilePart.Open returns the bytes of a compressed file as they are stored. " +
				"Use FilePart.Lines to read its text, or os.Open(part.Path) to decompress it yourself.")
		})
	}
	return r, nil
}

var compressedWarning sync.Once

// partReader reads the stored bytes of a [FilePart].
type partReader struct {
	io.Reader
	io.Closer
	head   string       // of the file
	format *compression // nil for a plain file
}

func (p FilePart) open() (*partReader, error) {
	file, size, err := openRegular(p.Path)
	if err != nil {
		return nil, err
	}
	if end := p.Offset + p.Length; size < end {
		_ = file.Close()
		return nil, fmt.Errorf("gdask: %s has %d bytes, but had at least %d when it was split; split it again", p.Path, size, end)
	}

	head, format, err := readHead(file)
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	return &partReader{Reader: io.NewSectionReader(file, p.Offset, p.Length), Closer: file, head: head, format: format}, nil
}

// Lines yields the part's lines, of any length and without their line endings. It decompresses a gzip or
// zstd file, drops a byte order mark, and converts UTF-16 that has one to UTF-8. It refuses archives and
// files that are compressed twice. An error is the last value.
func (p FilePart) Lines() iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		r, err := p.open()
		if err != nil {
			yield("", err)
			return
		}
		defer func() { _ = r.Close() }()

		if err := p.yieldLines(r, yield); err != nil {
			yield("", fmt.Errorf("gdask: read %s: %w", p.Path, err))
		}
	}
}

func (p FilePart) yieldLines(r *partReader, yield func(string, error) bool) error {
	content, err := decompress(r, r.format)
	if err != nil {
		return err
	}
	defer func() { _ = content.Close() }() // Read has reported its errors

	var text io.Reader = content
	if r.format == nil {
		err = checkText(r.head) // the part may not include it
	}
	if err == nil && p.Offset == 0 {
		text, err = decodeText(content)
	}
	if err != nil {
		return err
	}

	lines := bufio.NewScanner(text)
	lines.Buffer(make([]byte, 64<<10), math.MaxInt)
	for lines.Scan() && lines.Err() == nil { // after an error, the scanner would yield an incomplete line
		if !yield(lines.Text(), nil) {
			return nil
		}
	}
	return lines.Err()
}
