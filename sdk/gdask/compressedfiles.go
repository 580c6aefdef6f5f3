package gdask

import (
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/klauspost/compress/zstd"
)

// compression is a format of compressed files.
type compression struct {
	name      string
	magic     string // what its files begin with
	extension string // identifies the files of a format without magic, unless they hold text

	newReader func(io.Reader) (io.ReadCloser, error) // nil if the format is refused
}

var compressions = []compression{
	{name: "gzip", magic: "\x1f\x8b", newReader: newGzipReader},
	{name: "zstd", magic: "\x28\xb5\x2f\xfd", newReader: newZstdReader},
	{name: "zstd", magic: "\x50\x2a\x4d\x18", newReader: newZstdReader}, // a skippable frame, as pzstd writes
	{name: "bzip2", magic: "BZh"},
	{name: "xz", magic: "\xfd7zXZ\x00"},
	{name: "zip", magic: "PK\x03\x04"},
	{name: "lz4", magic: "\x04\x22\x4d\x18"},
	{name: "7z", magic: "7z\xbc\xaf\x27\x1c"},
	{name: "rar", magic: "Rar!\x1a\x07"},
	{name: "lzip", magic: "LZIP\x01"},
	{name: "lzop", magic: "\x89LZO"},
	{name: "snappy", magic: "\xff\x06\x00\x00"},
	{name: "compress", magic: "\x1f\x9d"},
	{name: "lzma", extension: ".lzma"},
	{name: "brotli", extension: ".br"},
	{name: "zlib", extension: ".zz"},
}

func newGzipReader(r io.Reader) (io.ReadCloser, error) {
	return gzip.NewReader(bufio.NewReaderSize(r, 64<<10))
}

func newZstdReader(r io.Reader) (io.ReadCloser, error) {
	decoder, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1)) // a task has one thread
	if err != nil {
		return nil, err
	}
	return decoder.IOReadCloser(), nil
}

// compressionOf returns the format of a file, or nil if it is not compressed.
func compressionOf(file *os.File) (*compression, error) {
	buffer := make([]byte, 256)
	n, err := file.ReadAt(buffer, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}

	head := string(buffer[:n])
	if isText(head) { // a line may well begin with "BZh"
		return nil, nil
	}

	for i, format := range compressions {
		hasMagic := format.magic != "" && strings.HasPrefix(head, format.magic)
		if hasMagic || (format.extension != "" && format.extension == filepath.Ext(file.Name())) {
			return &compressions[i], nil
		}
	}
	return nil, nil
}

// isText reports whether the start of a file is UTF-8 without control characters, apart from white space.
func isText(head string) bool {
	for i, r := range head {
		isInvalid := r == utf8.RuneError && utf8.FullRuneInString(head[i:]) // the last character may be cut off
		if isInvalid || r < '\t' || (r > '\r' && r < ' ') {
			return false
		}
	}
	return true
}

// decompress returns the text of r, whose format is nil if it is not compressed.
func decompress(r io.Reader, format *compression) (io.ReadCloser, error) {
	if format == nil {
		return io.NopCloser(r), nil
	}
	if format.newReader == nil {
		return nil, format.unsupported()
	}
	return format.newReader(r)
}

func (c *compression) unsupported() error {
	return fmt.Errorf("the file is compressed with %s; decompress it, or compress it with gzip or zstd", c.name)
}
