package gdask

import (
	"bufio"
	"bytes"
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

// skippableFrame begins a zstd frame of metadata, as pzstd writes. The low four bits of its first byte can have any value.
const skippableFrame = "\x50\x2a\x4d\x18"

var compressions = []compression{
	{name: "gzip", magic: "\x1f\x8b", newReader: newGzipReader},
	{name: "zstd", magic: "\x28\xb5\x2f\xfd", newReader: newZstdReader},
	{name: "zstd", magic: skippableFrame, newReader: newZstdReader},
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

// gzipReader reads all members of a gzip file. Like gzip itself, it ignores the zeros with which tapes and some programs pad them.
type gzipReader struct {
	*gzip.Reader
	stored *bufio.Reader
}

func newGzipReader(r io.Reader) (io.ReadCloser, error) {
	stored := bufio.NewReaderSize(r, 64<<10)
	member, err := gzip.NewReader(stored)
	if err != nil {
		return nil, err
	}

	member.Multistream(false)
	return &gzipReader{Reader: member, stored: stored}, nil
}

func (r *gzipReader) Read(b []byte) (n int, err error) {
	for n == 0 && err == nil && len(b) > 0 {
		n, err = r.Reader.Read(b)
		if err == io.EOF { //nolint:errorlint // readers do not wrap it
			err = r.nextMember()
		}
	}
	return n, err
}

// nextMember returns io.EOF if only zeros are left.
func (r *gzipReader) nextMember() error {
	for {
		first, err := r.stored.ReadByte()
		if err != nil {
			return err
		}
		if first != 0 {
			break
		}
	}

	_ = r.stored.UnreadByte() // it cannot fail after ReadByte
	err := r.Reset(r.stored)
	r.Multistream(false)
	return err
}

const (
	maxZstdWindow = 2 << 30 // the largest that the zstd command can write, with --long=31
	smallZstdFile = 16 << 20
)

func newZstdReader(r io.Reader) (io.ReadCloser, error) {
	stored := bufio.NewReader(r)
	start, _ := stored.Peek(zstd.HeaderMaxSize) // the decoder reports errors
	r = stored

	// A file that was written from a pipe can ask for a window far larger than its content. The decoder
	// allocates none for a bytes.Buffer.
	var header zstd.Header
	if header.Decode(start) == nil && header.WindowSize > zstd.MaxWindowSize {
		var buffer bytes.Buffer
		_, err := io.CopyN(&buffer, stored, smallZstdFile)
		switch {
		case errors.Is(err, io.EOF):
			r = &buffer
		case err == nil:
			r = io.MultiReader(&buffer, stored)
		default:
			return nil, err
		}
	}

	decoder, err := zstd.NewReader(r, zstd.WithDecoderMaxWindow(maxZstdWindow), zstd.WithDecodeBuffersBelow(smallZstdFile),
		zstd.WithDecoderConcurrency(1)) // a task has one thread
	if err != nil {
		return nil, err
	}
	return decoder.IOReadCloser(), nil
}

// readHead returns the first bytes of a file, and its format, which is nil if it is not compressed.
func readHead(file *os.File) (head string, format *compression, err error) {
	buffer := make([]byte, headSize)
	n, err := file.ReadAt(buffer, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return "", nil, err
	}

	head = string(buffer[:n])
	return head, compressionOf(head, filepath.Ext(file.Name())), nil
}

// compressionOf returns the format of content with the given start and file name extension, or nil if it is not compressed.
func compressionOf(head, extension string) *compression {
	if isText(head) { // a line may well begin with "BZh"
		return nil
	}
	if head[0]&0xf0 == skippableFrame[0] && strings.HasPrefix(head[1:], skippableFrame[1:]) {
		head = skippableFrame
	}

	for i, format := range compressions {
		hasMagic := format.magic != "" && strings.HasPrefix(head, format.magic)
		if hasMagic || (format.extension != "" && format.extension == extension) {
			return &compressions[i]
		}
	}
	return nil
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
