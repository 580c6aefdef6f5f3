package gdask

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/textfile"
)

// headSize is how much of a file, or of its decompressed content, tells what it holds.
const headSize = 512

// A container is a format that holds lines only among other bytes.
type container struct {
	problem string
	magic   string
	offset  int
}

var containers = []container{
	{problem: "is a tar archive; extract its files", magic: "ustar", offset: 257},
	{problem: "is a tar archive; extract its files", magic: "\x00 ", offset: 154}, // the end of the oldest format's checksum
	{problem: "is a cpio archive; extract its files", magic: "07070"},
	{problem: "is a Parquet file; read it with a Parquet library", magic: "PAR1\x15"},
}

// checkText returns an error if the start of a file's decompressed content shows that it is not text.
func checkText(head string) error {
	if format := compressionOf(head, ""); format != nil {
		return fmt.Errorf("the file is compressed twice, first with %s; decompress it", format.name)
	}
	if !slices.Contains(textfile.Decode([]byte(head)), 0) { // text may resemble a magic number
		return nil
	}

	for _, c := range containers {
		if strings.HasPrefix(head[min(c.offset, len(head)):], c.magic) {
			return errors.New("the file " + c.problem)
		}
	}
	return errors.New("the file has a NUL byte near its start, so it is binary, UTF-32, or UTF-16 without a byte order mark; " +
		"save it as UTF-8, or read its bytes with FilePart.Open")
}

// isConverted reports whether decoding changes the lines of content with the given start. If not, they can be read
// from the middle, and without the decoder's copies.
func isConverted(head string) bool {
	return string(textfile.Decode([]byte(head))) != strings.TrimPrefix(head, textfile.ByteOrderMark)
}

// textLayout is how a file's decompressed content holds its lines.
type textLayout struct {
	separator   byte
	isConverted bool
}

// readLayout reads a file from its start. It returns an error if the file is not text.
func readLayout(file io.ReaderAt, format *compression) (textLayout, error) {
	content, err := decompress(io.NewSectionReader(file, 0, math.MaxInt64), format)
	if err != nil {
		return textLayout{}, err
	}
	defer func() { _ = content.Close() }() // Read has reported its errors

	r := bufio.NewReader(content)
	start, err := r.Peek(headSize)
	if err != nil && err != io.EOF { //nolint:errorlint // readers do not wrap it
		return textLayout{}, err
	}

	head := string(start)
	if err := checkText(head); err != nil {
		return textLayout{}, err
	}

	separator, err := textfile.Separator(textfile.NewReader(r))
	return textLayout{separator: separator, isConverted: isConverted(head)}, err
}
