package compatibility_test

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	protoComment = regexp.MustCompile(`//[^\n]*|(?s:/\*.*?\*/)`)
	protoSpace   = regexp.MustCompile(`\s+`)
	protoField   = regexp.MustCompile(`^(.+) (\w+) = (-?\d+)(?: \[.*\])?$`)
	protoMethod  = regexp.MustCompile(`^rpc (\w+) ?(\(.*)$`)
)

// protoNames lists the declarations in a source tree's .proto files, from which plugins
// in every language are generated.
func protoNames(t *testing.T, tree string) names {
	t.Helper()

	l := names{}
	err := fs.WalkDir(os.DirFS(tree+"/sdk/proto"), ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".proto") {
			return err
		}
		text, err := os.ReadFile(tree + "/sdk/proto/" + path)
		l[path] = "file"
		readProto(t, string(text), l)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// readProto adds a file's fields, enum values and methods to l under their fully
// qualified names.
func readProto(t *testing.T, text string, l names) {
	t.Helper()

	text = protoComment.ReplaceAllString(text, "")

	pkg := ""
	var blocks []string
	for text = strings.TrimSpace(text); text != ""; text = strings.TrimSpace(text) {
		end := strings.IndexAny(text, ";{}")
		if end < 0 {
			t.Fatalf("cannot parse %q", text)
		}

		statement := strings.TrimSpace(protoSpace.ReplaceAllString(text[:end], " "))
		mark := text[end]
		text = text[end+1:]

		name := func(last string) string {
			return strings.Join(append([]string{pkg}, append(slices.Clip(blocks), last)...), ".")
		}

		method := protoMethod.FindStringSubmatch(statement)
		switch {
		case method != nil:
			l[name(method[1])] = "rpc " + method[2]
			if mark == '{' { // skip the method's options
				text = text[strings.Index(text, "}")+1:]
			}
		case mark == '}':
			blocks = blocks[:len(blocks)-1]
		case mark == '{':
			kind, ident, _ := strings.Cut(statement, " ")
			l[name(ident)] = kind
			blocks = append(blocks, ident)
		case strings.HasPrefix(statement, "package "):
			pkg = strings.TrimPrefix(statement, "package ")
		case len(blocks) > 0 && statement != "":
			field := protoField.FindStringSubmatch(statement)
			if strings.HasPrefix(statement, "reserved ") {
				continue
			}

			if field == nil {
				field = regexp.MustCompile(`^()(\w+) = (-?\d+)`).FindStringSubmatch(statement)
				if field == nil {
					t.Fatalf("cannot parse %q", statement)
				}
			}
			l[name(field[2])] = strings.TrimSpace(field[1] + " = " + field[3])
		}
	}
}
