package gdask

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"sync"

	"github.com/gdask/gdask/sdk/helper/textfile"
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
// newline is inside a quoted CSV field. A file whose lines end in CR is read once in full, to see that
// it has no LF. An empty file has no parts.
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
	if format != nil || isConverted(head) {
		return []FilePart{{Path: path, Length: total}}, nil
	}

	separator, err := textfile.Separator(io.NewSectionReader(file, 0, total))
	if err != nil {
		return nil, fmt.Errorf("gdask: split %s: %w", path, err)
	}

	var parts []FilePart
	for offset := int64(0); offset < total; {
		last := offset + min(size, total-offset) - 1
		rest, err := bufio.NewReader(io.NewSectionReader(file, last, total-last)).ReadBytes(separator)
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
	file   *os.File
	head   string       // of the file
	format *compression // nil for a plain file
}

func (r *partReader) Close() error { return r.file.Close() }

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
	return &partReader{Reader: io.NewSectionReader(file, p.Offset, p.Length), file: file, head: head, format: format}, nil
}

// Lines yields the part's lines, of any length and without their line endings. Lines end in LF or CRLF, or in CR if no
// LF separates the file's lines. An error is the last value.
//
// Lines decompresses a gzip or zstd file, converts UTF-16 that has a byte order mark to UTF-8, and drops such marks at
// the start of any line. It refuses files that are compressed twice, and those with a NUL among their first 512 bytes,
// such as archives.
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
	layout, err := p.layout(r)
	if err != nil {
		return err
	}

	content, err := decompress(r, r.format)
	if err != nil {
		return err
	}
	defer func() { _ = content.Close() }() // Read has reported its errors

	var text io.Reader = content
	if layout.isConverted {
		text = textfile.NewReader(content)
	}

	lines := textfile.NewLineReader(text, layout.separator)
	for {
		line, err := lines.Next()
		if err == io.EOF { //nolint:errorlint // readers do not wrap it
			return nil
		}
		if err != nil {
			return err
		}
		if !yield(string(line), nil) {
			return nil
		}
	}
}

// layout returns the layout of the part's file, or an error if the file is not text.
func (p FilePart) layout(r *partReader) (textLayout, error) {
	if p.Offset == 0 || r.format != nil {
		return readLayout(r.file, r.format)
	}
	if err := checkText(r.head); err != nil {
		return textLayout{}, err
	}

	// The previous part ends in the separator, so this one need not read the whole file to see that it has no LF.
	var previous [1]byte
	_, err := r.file.ReadAt(previous[:], p.Offset-1)
	if previous[0] == '\r' {
		return textLayout{separator: '\r'}, err
	}
	return textLayout{separator: '\n'}, err
}
