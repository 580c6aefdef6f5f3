package install

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// format is a type of file, worded for use in errors.
type format string

const (
	formatProgram format = "an executable"
	formatZip     format = "a zip archive"
	formatTar     format = "a tar archive"
	formatGzip    format = "a gzip file"
	formatBzip2   format = "a bzip2 file"
	formatEmpty   format = "empty"
	formatHTML    format = "an HTML page"
	formatXML     format = "an XML document"
	formatJSON    format = "a JSON document"
	formatLFS     format = "a Git LFS pointer"
	formatText    format = "plain text without a #! line"
	formatUnknown format = "data in an unknown format"
)

// signatures lists the bytes that files of each format start with.
var signatures = []struct {
	format   format
	prefixes []string
}{
	{formatProgram, []string{
		"\x7fELF", "#!", "\ufeff#!", "MZ",
		// Mach-O
		"\xcf\xfa\xed\xfe", "\xce\xfa\xed\xfe", "\xfe\xed\xfa\xcf", "\xfe\xed\xfa\xce", "\xca\xfe\xba\xbe", "\xca\xfe\xba\xbf",
	}},
	{formatZip, []string{"PK\x03\x04", "PK\x05\x06"}},
	{formatGzip, []string{"\x1f\x8b"}},
	{formatBzip2, []string{"BZh"}},
	{formatLFS, []string{"version https://git-lfs.github.com/spec/", "version https://hawser.github.com/spec/"}},
	{"an xz file (.xz, .tar.xz)", []string{"\xfd7zXZ\x00"}},
	{"a Zstandard file (.zst, .tar.zst)", []string{"\x28\xb5\x2f\xfd", "\x50\x2a\x4d\x18"}}, // pzstd starts with a skippable frame
	{"an LZ4 file (.lz4)", []string{"\x04\x22\x4d\x18"}},
	{"an lzip file (.lz)", []string{"LZIP"}},
	{"an LZMA file (.lzma)", []string{"\x5d\x00\x00"}},
	{"a Unix compress file (.Z)", []string{"\x1f\x9d"}},
	{"a 7-Zip archive (.7z)", []string{"7z\xbc\xaf\x27\x1c"}},
	{"a RAR archive (.rar)", []string{"Rar!\x1a\x07"}},
	{"a Debian package or ar archive (.deb, .a)", []string{"!<arch>\n"}},
	{"an RPM package (.rpm)", []string{"\xed\xab\xee\xdb"}},
	{"a macOS installer package (.pkg)", []string{"xar!"}},
	{"a cpio archive (.cpio)", []string{"07070", "\xc7\x71"}},
	{"a PDF document", []string{"%PDF-"}},
}

var (
	xmlStart  = lazyregexp.New(`^<(\?xml|[Ee]rror)`)
	htmlTag   = lazyregexp.New(`(?i)<(!doctype\s+)?html`)
	jsonStart = lazyregexp.New(`^(\{\s*["}]|\[\s*[\]{"\d])`)
)

// detect returns the format of r without consuming it. File names and Content-Type
// headers are too often wrong to be of use.
func detect(r *bufio.Reader) (format, error) {
	head, err := r.Peek(512) // a tar header
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}

	_, tarErr := tar.NewReader(bytes.NewReader(head)).Next()
	hasTarMagic := len(head) == 512 && (string(head[257:263]) == "ustar\x00" || string(head[257:265]) == "ustar  \x00")
	if tarErr == nil || hasTarMagic {
		return formatTar, nil
	}

	for _, s := range signatures {
		for _, prefix := range s.prefixes {
			if bytes.HasPrefix(head, []byte(prefix)) {
				return s.format, nil
			}
		}
	}

	switch text := strings.TrimLeft(string(head), "\ufeff \t\r\n"); {
	case len(head) == 0:
		return formatEmpty, nil
	case strings.ContainsFunc(text, func(r rune) bool { return r < '\t' }):
		return formatUnknown, nil
	case xmlStart().MatchString(text) && !htmlTag().MatchString(text):
		return formatXML, nil
	case strings.HasPrefix(text, "<") || htmlTag().MatchString(text):
		return formatHTML, nil
	case jsonStart().MatchString(text):
		return formatJSON, nil
	}

	return formatText, nil
}

const supportedFormats = "supported formats are an executable, a script with a #! line, .zip, .tar, .tar.gz, .tar.bz2, .gz and .bz2"

// refuse returns the error for a file of this format, which what refers to. It does not
// quote the file, since error pages often repeat the URL.
func (f format) refuse(what string) error {
	advice := "unpack it and install the executable"
	maybeDenied := true
	switch f {
	case formatHTML:
		advice = "it may be a sign-in page or a preview, so check the credentials and use the URL of the raw file"
	case formatXML, formatJSON, formatText:
		advice = "it may be an error message from a server, so check the URL and credentials"
	case formatEmpty, formatUnknown:
		advice = "check the source"
	case formatLFS:
		advice = "run `git lfs pull` in a clone, or use the URL of the file's download button"
		maybeDenied = false
	default:
		maybeDenied = false
	}

	err := fmt.Errorf("%s is %s, not a plugin; %s\n%s", what, f, advice, supportedFormats)
	if maybeDenied {
		return DeniedError{err}
	}
	return err
}

// DeniedError is a failure that missing or wrong credentials can cause.
type DeniedError struct{ error }
