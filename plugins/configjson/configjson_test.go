package configjson

import (
	"encoding/json"
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// written returns an unquoted value.
func written(text string, yaml any) unquoted.Value { return unquoted.Value{Text: text, YAML: yaml} }

func encoded(t *testing.T, v any, schema string) string {
	t.Helper()

	text, err := Encode(map[string]any{"v": v}, []byte(`{"type": "object", "properties": {"v": `+schema+`}}`))
	if err != nil {
		t.Fatal(err)
	}

	var object map[string]json.RawMessage
	if err := json.Unmarshal(text, &object); err != nil {
		t.Fatal(err)
	}
	return string(object["v"])
}

func TestConfig_CoercesToSchemaType(t *testing.T) {
	version := written("3.10", 3.1)
	octal := written("007", 7)

	thousand := written("1e3", 1000.0)
	no := written("no", false)
	const text, whole, number = `{"type": "string"}`, `{"type": "integer"}`, `{"type": "number"}`
	const list, truth = `{"type": "array", "items": {"type": "string"}}`, `{"type": "boolean"}`
	for _, c := range []struct {
		v            any
		schema, want string
	}{
		{version, text, `"3.10"`}, {octal, text, `"007"`}, {thousand, text, `"1e3"`}, {no, text, `"no"`}, {written("True", true), text, `"True"`},
		{written("2026-01-01", "2026-01-01"), text, `"2026-01-01"`}, {"quoted", text, `"quoted"`}, {5, text, `"5"`},
		{version, number, `3.10`}, {thousand, whole, `1000`}, {written("12345678901234567890", uint64(12345678901234567890)), whole, `12345678901234567890`},
		{"4", whole, `4`}, {"64KiB", whole, `65536`}, {"4k", whole, `4000`}, {"5m", whole, `"5m"`}, {"many", whole, `"many"`}, {version, whole, `3.10`},
		{written("010", 8), whole, `"010"`}, // ambiguous (8 or 10), so the plugin rejects it
		{written(".inf", math.Inf(1)), number, `".inf"`}, {"0.5", number, `0.5`},
		{no, truth, `false`}, {"On", truth, `true`}, {"maybe", truth, `"maybe"`}, {written("1", 1), truth, `1`},
		{written("None", "None"), text, `"None"`}, {written("None", "None"), whole, `null`}, {written("none", "none"), list, `null`},
		{written("[3.10]", []any{version}), list, `["3.10"]`}, {written("[3.10]", []any{version}), text, `"[3.10]"`},
		{written("[3.10]", []any{version}), `{}`, `[3.1]`},
		{written("{a: 3.10}", map[string]any{"a": version}), `{"type": "object", "additionalProperties": {"type": "string"}}`, `{"a":"3.10"}`},
		{version, `{}`, `3.1`}, {no, `true`, `false`}, {octal, `{"$ref": "#/definitions/x"}`, `7`},
		{written("null", nil), text, `null`}, {written("", nil), whole, `null`}, {written("null", nil), `{}`, `null`},

		{version, list, `["3.10"]`}, {"a, b", list, `["a","b"]`}, {"", list, `[]`}, {[]any{version, "x", written("null", nil)}, list, `["3.10","x","null"]`},
		{written("0", 0), `{"type": "array", "items": {"type": "integer"}}`, `[0]`}, {"0,1", `{"type": "array", "items": {"type": "integer"}}`, `[0,1]`},
		{[]any{version, version}, `{"type": "array", "items": [{"type": "string"}, {"type": "number"}]}`, `["3.10",3.10]`},
		{[]any{version, version}, `{"type": "array", "prefixItems": [{"type": "number"}], "items": {"type": "string"}}`, `[3.10,"3.10"]`},
		{map[string]any{"a": version}, `{"type": "object", "additionalProperties": {"type": "string"}}`, `{"a":"3.10"}`},
		{
			map[string]any{"x-a": version, "b": version},
			`{"patternProperties": {"^x-": {"type": "string"}}}`,
			`{"b":3.1,"x-a":"3.10"}`,
		},

		{version, `{"type": ["string", "null"]}`, `"3.10"`}, {version, `{"type": ["string", "number"]}`, `3.10`},
		{version, `{"anyOf": [{"type": "string"}, {"type": "null"}]}`, `"3.10"`},
		{written("~", nil), `{"anyOf": [{"type": "string"}, {"type": "null"}]}`, `null`},
		{written("80", 80), `{"oneOf": [{"type": "string"}, {"type": "integer"}]}`, `80`},
		{version, `{"allOf": [{"type": "string"}]}`, `"3.10"`}, {version, `{"enum": ["3.9", "3.10"]}`, `"3.10"`},
		{written("2", 2), `{"enum": [1, "2"]}`, `"2"`},
		{version, `{"type": "string", "enum": ["3.9"]}`, `"3.10"`}, {written("1", 1), `{"const": "1"}`, `"1"`},
		{map[string]any{"kind": "b", "tag": version}, `{"oneOf": [
			{"properties": {"kind": {"const": "a"}, "tag": {"type": "number"}}},
			{"properties": {"kind": {"const": "b"}, "tag": {"type": "string"}}}]}`, `{"kind":"b","tag":"3.10"}`},
		{map[string]any{"path": version}, `{"oneOf": [
			{"type": "object", "required": ["url"]}, {"properties": {"path": {"type": "string"}}, "additionalProperties": false}]}`, `{"path":"3.10"}`},
	} {
		if got := encoded(t, c.v, c.schema); got != c.want {
			t.Errorf("%v for %s is %s, want %s", c.v, c.schema, got, c.want)
		}
	}
}

func TestConfig_HyphenOrUnderscore(t *testing.T) {
	for _, c := range []struct{ config, schema, want string }{
		{`{"idle-timeout": 1}`, `{"properties": {"idle_timeout": {"type": "string"}}}`, `{"idle_timeout":"1"}`},
		{`{"idle-timeout": 1}`, `{"properties": {"idleTimeout": {}, "Idle_Timeout": {}}}`, `{"Idle_Timeout":1}`},
		{`{"idle_timeout": 1}`, `{"properties": {"idle-timeout": {}}, "additionalProperties": false}`, `{"idle-timeout":1}`},
		{`{"a-b": 1, "a_b": 2}`, `{"properties": {"a_b": {}}}`, `{"a-b":1,"a_b":2}`},
		{`{"a-b-c": 1}`, `{"properties": {"a_b-c": {}, "a-b_c": {}}}`, `{"a-b-c":1}`},
		{`{"a-b": 1}`, `{"properties": {"a_b": {}}, "additionalProperties": {"type": "integer"}}`, `{"a-b":1}`}, // user-defined names
	} {
		var config map[string]any
		if err := json.Unmarshal([]byte(c.config), &config); err != nil {
			t.Fatal(err)
		}
		if got, err := Encode(config, []byte(c.schema)); err != nil || string(got) != c.want {
			t.Errorf("%s for %s: %s, %v; want %s", c.config, c.schema, got, err, c.want)
		}
	}
}

func TestConfig_DurationsKeepUnit(t *testing.T) {
	type limits struct {
		Wait  time.Duration `json:"wait"`
		Since time.Time     `json:"since,omitzero"`
		Name  string
	}

	for _, c := range []struct {
		v    any
		want string
	}{
		{
			map[string]any{"grace": 2 * time.Second, "all": []any{map[string]any{"wait": time.Minute}}, "n": 3},
			`{"all":[{"wait":"1m0s"}],"grace":"2s","n":3}`,
		},
		{[]time.Duration{time.Second}, `["1s"]`}, {map[string]time.Duration{"a": time.Hour}, `{"a":"1h0m0s"}`},
		{&limits{Wait: time.Second, Name: "x"}, `{"Name":"x","wait":"1s"}`}, {[]byte("abc"), `"YWJj"`}, {(*limits)(nil), `null`}, {math.Inf(1), `"+Inf"`},
		{time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), `"2026-01-02T03:04:05Z"`}, {map[int]string{1: "a"}, `{"1":"a"}`},
	} {
		if got := encoded(t, c.v, `{}`); got != c.want {
			t.Errorf("%v is %s, want %s", c.v, got, c.want)
		}
	}

	if _, err := Encode(map[string]any{"f": func() {}}, nil); err == nil {
		t.Error("a function is a configuration")
	}
	if got, err := Encode(nil, nil); got != nil || err != nil {
		t.Errorf("no configuration is %s, %v", got, err)
	}
}

func TestConfig_StringsSurviveJSON(t *testing.T) {
	config := map[string]any{
		"version":  written("3.10", 3.1),
		"n":        written("5", 5),
		"deep":     map[string]any{"text": []any{"x", written("007", 7)}},
		"none":     written("null", nil),
		"variable": written("[3.10]", []any{written("3.10", 3.1)}),
	}

	text, err := json.Marshal(EncodeLossless(config))
	if err != nil {
		t.Fatal(err)
	}

	v, err := decode(text)
	if err != nil {
		t.Fatal(err)
	}

	version := written("3.10", json.Number("3.1"))
	want := map[string]any{
		"version":  version,
		"n":        written("5", json.Number("5")),
		"none":     written("null", nil),
		"deep":     map[string]any{"text": []any{"x", written("007", json.Number("7"))}},
		"variable": written("[3.10]", []any{version}),
	}
	if got := DecodeLossless(v); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %#v\nwant %#v", got, want)
	}
	if plain := EncodeLossless(map[string]any{"n": written("5", 5), "list": []any{"a", 1}, "on": written("true", true)}); plain != nil {
		t.Errorf("plain JSON keeps the texts of all, but there is %v", plain)
	}
}
