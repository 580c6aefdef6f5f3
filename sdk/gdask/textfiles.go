package gdask

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"golang.org/x/text/encoding/unicode"
)

// headSize is how much of a file, or of its decompressed content, tells what it holds.
const headSize = 512

const utf8Mark = "\xef\xbb\xbf"

func isUTF16(head string) bool {
	return strings.HasPrefix(head, "\xff\xfe") || strings.HasPrefix(head, "\xfe\xff")
}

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
	{problem: "is encoded as UTF-32; convert it to UTF-8", magic: "\xff\xfe\x00\x00"},
	{problem: "is encoded as UTF-32; convert it to UTF-8", magic: "\x00\x00\xfe\xff"},
}

// checkText returns an error if the start of a file's decompressed content shows that it is not text.
func checkText(head string) error {
	if !strings.Contains(head, "\x00") { // text in any other encoding may resemble a magic number
		return nil
	}

	for _, c := range containers {
		if strings.HasPrefix(head[min(c.offset, len(head)):], c.magic) {
			return errors.New("the file " + c.problem)
		}
	}
	if !isUTF16(head) && looksLikeUTF16(head) {
		return errors.New("the file seems to be encoded as UTF-16, but has no byte order mark; convert it to UTF-8")
	}
	return nil
}

// looksLikeUTF16 reports whether most characters of head would be ASCII in UTF-16 of either byte order.
func looksLikeUTF16(head string) bool {
	var littleEndian, bigEndian int
	for i := 0; i+1 < len(head); i += 2 {
		if head[i+1] == 0 && isText(head[i:i+1]) {
			littleEndian++
		}
		if head[i] == 0 && isText(head[i+1:i+2]) {
			bigEndian++
		}
	}

	const minCharacters = 4
	characters := len(head) / 2
	return characters >= minCharacters && max(littleEndian, bigEndian) > characters*3/4
}

// decodeText returns the content of a whole file, or of its first part, as UTF-8 without a byte order mark.
func decodeText(content io.Reader) (io.Reader, error) {
	r := bufio.NewReaderSize(content, headSize)
	start, err := r.Peek(headSize)
	head := string(start)
	if format := compressionOf(head, ""); format != nil {
		return nil, fmt.Errorf("the file is compressed twice, first with %s; decompress it", format.name)
	}
	if err := checkText(head); err != nil {
		return nil, err
	}

	// Peek has consumed the error, which must follow the lines before it.
	var text io.Reader = r
	if err != nil {
		text = io.MultiReader(strings.NewReader(head), failingReader{err})
	}

	if isUTF16(head) {
		return unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Reader(text), nil
	}
	if strings.HasPrefix(head, utf8Mark) {
		_, _ = io.CopyN(io.Discard, text, int64(len(utf8Mark))) // Peek has read it
	}
	return text, nil
}

type failingReader struct{ err error }

func (r failingReader) Read([]byte) (int, error) { return 0, r.err }
