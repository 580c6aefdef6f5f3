package textfile

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/gdask/gdask/sdk/helper/testing/savedtext"
)

// readLines returns the lines of a file that arrives one byte at a time.
func readLines(t *testing.T, content string) (lines []string) {
	t.Helper()
	open := func() io.Reader { return NewReader(iotest.OneByteReader(strings.NewReader(content))) }
	separator, err := Separator(open())
	if err != nil {
		t.Fatal(err)
	}

	r := NewLineReader(open(), separator)
	for {
		line, err := r.Next()
		if errors.Is(err, io.EOF) {
			return lines
		}
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, string(line))
	}
}

func TestLineReader_ShortReads(t *testing.T) {
	for file := range savedtext.Files(1, 20) {
		if got := readLines(t, file.Content); !slices.Equal(got, file.Lines) {
			t.Errorf("%s: %q gives %q, want %q", file.Name, file.Content, got, file.Lines)
		}
	}
}

func TestLineReader_LineEndsAtEndOfBuffer(t *testing.T) {
	for _, ending := range []string{"\n", "\r\n", "\r"} {
		for length := bufferSize - 3; length <= bufferSize+1; length++ {
			want := []string{strings.Repeat("x", length), "b"}
			if got := readLines(t, want[0]+ending+ByteOrderMark+"b"+ending); !slices.Equal(got, want) {
				t.Errorf("%d bytes and %q give %.10q", length, ending, got)
			}
		}
	}
}

func TestLineReader_LineEndsAfterLastText(t *testing.T) {
	for content, want := range map[string][]string{
		"a\rb\n":         {"a", "b"},
		"a\rb\r\n":       {"a", "b"},
		"a\rb\n\n":       {"a", "b"},
		"a\rb\r\n\r\n":   {"a", "b", ""},
		"a\r\n\n\n":      {"a", "", ""},
		"a\r\r\n":        {"a"},
		"a\rb\n\nc\n":    {"a\rb", "", "c"},
		"a\rb\r\nc\rd\n": {"a\rb", "c\rd"},
	} {
		if got := readLines(t, content); !slices.Equal(got, want) {
			t.Errorf("%q gives %q, want %q", content, got, want)
		}
	}
}

func TestSeparator_CRInAnyBuffer(t *testing.T) {
	for _, before := range []int{1, 4095, 4096, 10_000} {
		text := strings.Repeat("a", before) + "\r" + strings.Repeat("b", 10_000) + "\n"
		if got, err := Separator(strings.NewReader(text)); got != '\r' || err != nil {
			t.Errorf("a CR after %d bytes gives %q, %v", before, got, err)
		}
	}
}
