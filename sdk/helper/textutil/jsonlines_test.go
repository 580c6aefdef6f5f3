package textutil

import (
	"bufio"
	"encoding/json"
	"errors"
	"strings"
	"testing"
)

func TestAppendPrinted_JSONObjects(t *testing.T) {
	for line, want := range map[string]string{
		`{"b":9007199254740993,"a":1.0}`: `{"b":9007199254740993,"a":1.0,"worker":"0"}`,
		" { } \r":                        ` { "worker":"0"}`,
		`{"w\u006frker":null}`:           `{"w\u006frker":null}`,
		`{"a":{"worker":1}}`:             `{"a":{"worker":1},"worker":"0"}`,
		"{\"a\":\r\"\xff\u202e\x7f\"}":   "{\"a\": \"\uFFFD\\u202e\\u007f\",\"worker\":\"0\"}",
		`{"a":1} {}`:                     `worker 0: {"a":1} {}`,
		`{1 2}`:                          `worker 0: {1 2}`,
		`null`:                           `worker 0: null`,
		`[{}]`:                           `worker 0: [{}]`,
	} {
		got := AppendPrinted(nil, "worker 0: ", line+"\n")
		if string(got) != want+"\n" {
			t.Errorf("%q became %q, want %q", line, got, want)
		}
		if again := AppendPrinted(nil, "worker 0: ", string(got)); json.Valid(got) && string(again) != string(got) {
			t.Errorf("forwarding %q again changed it to %q", got, again)
		}
	}
}

func TestReadLine_BoundsJSONObjects(t *testing.T) {
	line, err := ReadLine(bufio.NewReader(strings.NewReader("{" + strings.Repeat(" ", maxJSONLine))))
	if len(line) != maxJSONLine || !errors.Is(err, bufio.ErrBufferFull) {
		t.Errorf("read %d bytes, error %v", len(line), err)
	}
}
