package configjson

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func secretOf(value string) Secret { return NewSecret(func() (string, error) { return value, nil }) }

func TestSecrets_EncodedOnlyForJobs(t *testing.T) {
	config := map[string]any{"env": map[string]Secret{"KEY": secretOf("hunter2")}}
	plainText, err := json.Marshal(config)
	if all := fmt.Sprintf("%s %v %#v", plainText, config, config); err != nil || strings.Contains(all, "hunter2") {
		t.Errorf("%s, %v", all, err)
	}

	sent, err := viaJSON(EncodeLossless(config))
	if err != nil {
		t.Fatal(err)
	}

	received, _ := DecodeLossless(sent).(map[string]any)
	if got, err := Encode(received, nil); string(got) != `{"env":{"KEY":"hunter2"}}` || NewRedactor(received).IsZero() {
		t.Errorf("the job got %s, %v", got, err)
	}
	if got := fmt.Sprint(EncodeLossless(WithoutSecrets(config))); strings.Contains(got, "hunter2") {
		t.Errorf("another job got %s", got)
	}
}

func TestRedactor(t *testing.T) {
	r := NewRedactor(map[string]any{
		"a": secretOf("p@ss'\"w"),
		"b": secretOf("{\n  private line\n}"),
		"c": secretOf("red"),
		"d": secretOf(""),
	})

	for text, want := range map[string]string{
		`p@ss'"w "p@ss'\"w" 'p@ss\'"w' p%40ss%27%22w`: `<redacted> "<redacted>" '<redacted>' <redacted>`,
		"{ private line }": "{ <redacted> }",
		"red <redacted>":   "<redacted> <redacted>",
	} {
		if got := r.Text(text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
