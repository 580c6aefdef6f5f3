package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
)

const bufferSize = 64 << 10

// Separator returns the byte that ends the lines of a whole, decoded text. It stops reading soon after the first LF.
//
// The separator is CR only if no LF separates lines. Otherwise a CR inside a line is data, as in a log with progress
// bars. An LF after the last text separates nothing, and editors add one to any file.
func Separator(text io.Reader) (byte, error) {
	r := bufio.NewReader(text)
	var sawCR, sawLF, textFollowsCR bool
	for {
		piece, err := r.ReadSlice('\n')
		if content := bytes.TrimRight(piece, "\r\n"); len(content) > 0 {
			if sawLF {
				return '\n', nil
			}
			textFollowsCR = sawCR || bytes.IndexByte(content, '\r') >= 0
		}
		sawCR = sawCR || bytes.IndexByte(piece, '\r') >= 0
		sawLF = sawLF || err == nil

		switch {
		case sawLF && !textFollowsCR, errors.Is(err, io.EOF) && !sawCR:
			return '\n', nil
		case errors.Is(err, io.EOF):
			return '\r', nil
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return '\n', err
		}
	}
}

// A LineReader reads lines of any length from decoded text.
type LineReader struct {
	text      *bufio.Reader
	separator byte
	long      []byte // collects a line that exceeds the buffer
}

// NewLineReader returns a reader for text that starts at a line. separator is the whole file's; see [Separator].
func NewLineReader(text io.Reader, separator byte) *LineReader {
	return &LineReader{text: bufio.NewReaderSize(text, bufferSize), separator: separator}
}

// Next returns the next line without its line ending and leading byte order marks, or io.EOF after the last line.
// The line is valid until the next call. A line that a read error has cut short is not returned.
func (r *LineReader) Next() ([]byte, error) {
	line, err := r.text.ReadSlice(r.separator)
	if err == bufio.ErrBufferFull { //nolint:errorlint // bufio does not wrap it
		line, err = r.readLong(line)
	}

	for bytes.HasPrefix(line, []byte(ByteOrderMark)) {
		line = line[len(ByteOrderMark):]
	}

	if err != nil {
		isLastLine := errors.Is(err, io.EOF) && len(line) > 0 && string(line) != "\n" // an LF may follow the last CR
		if !isLastLine {
			return nil, err
		}
	}

	// Windows turns CRLF into CR CR LF if a program writes it in text mode.
	end := len(line)
	for end > 0 && (line[end-1] == '\n' || line[end-1] == '\r') {
		end--
	}
	return line[:end], nil
}

// readLong returns a line whose start has filled the buffer.
func (r *LineReader) readLong(start []byte) ([]byte, error) {
	r.long = append(r.long[:0], start...)
	for {
		piece, err := r.text.ReadSlice(r.separator)
		r.long = append(r.long, piece...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return r.long, err
		}
	}
}
