package gdask_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding/unicode"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/savedtext"
)

func gzipped(t *testing.T, content string) string {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	must(t, errorOf(io.WriteString(w, content)))
	must(t, w.Close())
	return b.String()
}

func zstdOf(content string) string { return string(zstd.EncodeTo(nil, []byte(content))) }

func inUTF16(t *testing.T, text string, order unicode.Endianness) string {
	t.Helper()
	encoded, err := unicode.UTF16(order, unicode.IgnoreBOM).NewEncoder().String(text)
	must(t, err)
	return encoded
}

func splitContent(t *testing.T, content string) []gdask.FilePart {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(content), 0o600))
	parts, err := gdask.SplitLines(path, 700)
	must(t, err)
	return parts
}

func TestLines_ReadsTextAsPeopleSaveIt(t *testing.T) {
	const mark = "\ufeff"
	for _, count := range []int{0, 1, 300} {
		// The second line has a character that is not a mark there, and a newline's byte in UTF-16.
		want := slices.Repeat([]string{"1,paid 😀", "\u0a0a" + mark}, count)
		text := strings.Join(want, "\r\n")
		half := len(text) / 2

		// This frame asks for a window of 2 GiB, and has one raw block.
		blockHeader := len(text)<<3 | 1
		longWindow := "\x28\xb5\x2f\xfd\x00\xa8" + string([]byte{byte(blockHeader), byte(blockHeader >> 8), 0}) + text

		for name, content := range map[string]string{
			"plain":           text,
			"marked":          mark + text,
			"marked in gzip":  gzipped(t, mark+text),
			"marked in zstd":  zstdOf(mark + text),
			"UTF-16LE":        inUTF16(t, mark+text, unicode.LittleEndian),
			"UTF-16BE":        inUTF16(t, mark+text, unicode.BigEndian),
			"UTF-16 in gzip":  gzipped(t, inUTF16(t, mark+text, unicode.LittleEndian)),
			"padded gzip":     gzipped(t, text[:half]) + gzipped(t, "") + "\x00\x00" + gzipped(t, text[half:]) + strings.Repeat("\x00", 9000),
			"skippable frame": "\x5e\x2a\x4d\x18\x02\x00\x00\x00ab" + zstdOf(text),
			"long window":     longWindow,
		} {
			got := []string{}
			for _, part := range splitContent(t, content) {
				got = append(got, collect(t, part.Lines())...)
			}
			checkEqual(t, fmt.Sprint(name, " with ", len(want), " lines"), got, want)
		}
	}
}

// checkEverySplit checks that content has the given lines, whatever the size of its parts.
func checkEverySplit(t *testing.T, path, content string, want []string) {
	t.Helper()
	must(t, os.WriteFile(path, []byte(content), 0o600))

	var checked []gdask.FilePart
	for size := range int64(len(content)) {
		parts, err := gdask.SplitLines(path, size+1)
		must(t, err)
		if slices.Equal(parts, checked) {
			continue
		}
		checked = parts

		var got []string
		for _, part := range parts {
			got = append(got, collect(t, part.Lines())...)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%q in parts of %d bytes gives %q, want %q", content, size+1, got, want)
		}
	}
}

func TestLines_SameForEverySplit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for file := range savedtext.Files(1, 20) {
		checkEverySplit(t, path, file.Content, file.Lines)
	}

	for content, want := range map[string][]string{
		"a\rb\n":                    {"a", "b"},
		"a\rb\r\n":                  {"a", "b"},
		"1%\r2%\nb\n3%\r4%\n5%\r6%": {"1%\r2%", "b", "3%\r4%", "5%\r6%"},
		"caf\xe9\n\xff\xfea\n":      {"caf\xe9", "\xff\xfea"},
		gzipped(t, "a\rb\r"):        {"a", "b"},
	} {
		checkEverySplit(t, path, content, want)
	}
}

func TestSplitLines_SplitsAtCR(t *testing.T) {
	checkEqual(t, "parts", len(splitContent(t, strings.Repeat("1,paid\r", 300))), 3)
}

func TestLines_KeepsTextThatResemblesAnArchive(t *testing.T) {
	line := "07070,caf\xe9," + strings.Repeat(" ", 245) + "mustard"
	checkEqual(t, "lines", collect(t, splitContent(t, line)[0].Lines()), []string{line})
}

func TestLines_RefusesOtherContentByName(t *testing.T) {
	text := strings.Repeat("1,paid\n", 300)
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	must(t, w.WriteHeader(&tar.Header{Name: "orders.csv", Size: int64(len(text))}))
	must(t, errorOf(io.WriteString(w, text)))
	must(t, w.Close())

	for content, want := range map[string]string{
		archive.String():             "tar archive",
		gzipped(t, archive.String()): "tar archive",
		strings.Replace(archive.String(), "ustar", "\x00\x00\x00\x00\x00", 1): "tar archive",
		zstdOf(archive.String()):                          "tar archive",
		gzipped(t, gzipped(t, text)):                      "compressed twice, first with gzip",
		gzipped(t, zstdOf(text)):                          "compressed twice, first with zstd",
		inUTF16(t, text, unicode.LittleEndian):            "UTF-16",
		gzipped(t, inUTF16(t, text, unicode.BigEndian)):   "UTF-16",
		"\xff\xfe\x00\x00a\x00\x00\x00":                   "UTF-32",
		gzipped(t, "") + "\x00\x00and some other bytes..": "invalid header",
	} {
		var stored []byte
		for _, part := range splitContent(t, content) {
			var errs []error
			for _, err := range part.Lines() {
				errs = append(errs, err)
			}
			if len(errs) != 1 || !strings.Contains(fmt.Sprint(errs), want) {
				t.Errorf("the part at %d gave %.200v, want an error with %q", part.Offset, fmt.Sprint(errs), want)
			}

			own, err := storedBytes.Call(t.Context(), part)
			must(t, err)
			stored = append(stored, own...)
		}
		checkEqual(t, "Open returns the stored bytes", string(stored) == content, true)
	}
}
