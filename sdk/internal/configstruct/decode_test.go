package configstruct

import (
	"encoding/json"
	"errors"
	"log/slog"
	"math"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/units"
)

type Embedded struct {
	Zone string `json:"zone"`
}

type limits struct {
	Files int16         `json:"files" default:"16"`
	Wait  time.Duration `json:"wait"`
}

// ownJSON implements json.Unmarshaler, like types that accept several forms.
type ownJSON struct{ Wait time.Duration }

func (o *ownJSON) UnmarshalJSON(data []byte) error {
	type plain ownJSON
	return json.Unmarshal(data, (*plain)(o))
}

type everything struct {
	*Embedded
	Buffer  units.Bytes       `json:"buffer" default:"64KiB"`
	Wait    time.Duration     `json:"wait" default:"-1s"`
	Address netip.Addr        `json:"address" default:"127.0.0.1"`
	Level   slog.Level        `json:"level"`
	Since   time.Time         `json:"since"`
	Own     ownJSON           `json:"own"`
	CPUs    []int             `json:"cpus"`
	Pair    [2]string         `json:"pair"`
	Limits  map[string]limits `json:"limits"`
	List    []limits          `json:"list"`
	ByPort  map[int]string    `json:"by_port"`
	Key     []byte            `json:"key"`
	Any     any               `json:"any"`
	Ratio   float32           `json:"ratio"`
	Small   uint8             `json:"small"`
	Huge    uint64            `json:"huge"`
	On      bool              `json:"on"`
	Pointer *int              `json:"pointer"`
	Token   int               `json:"token"`
	Name    string
}

func TestDecode_LenientValues(t *testing.T) {
	seven := 7
	for text, want := range map[string]everything{
		`{"zone": "a"}`:                                 {Embedded: &Embedded{"a"}},
		`{"buffer": "1.5MiB"}`:                          {Buffer: 3 << 19},
		`{"buffer": 100}`:                               {Buffer: 100},
		`{"wait": "2 minutes"}`:                         {Wait: 2 * time.Minute},
		`{"wait": 0.5}`:                                 {Wait: time.Second / 2},
		`{"address": "::1"}`:                            {Address: netip.IPv6Loopback()},
		`{"level": "warn"}`:                             {Level: slog.LevelWarn},
		`{"since": "2026-01-02T03:04:05Z"}`:             {Since: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)},
		`{"own": {"Wait": "2s"}}`:                       {Own: ownJSON{2 * time.Second}},
		`{"cpus": [0, "1", 2.0]}`:                       {CPUs: []int{0, 1, 2}},
		`{"cpus": 0}`:                                   {CPUs: []int{0}},
		`{"cpus": "0, 1"}`:                              {CPUs: []int{0, 1}},
		`{"cpus": ""}`:                                  {CPUs: []int{}},
		`{"pair": ["a"]}`:                               {Pair: [2]string{"a"}},
		`{"limits": {"a": {"files": 3, "wait": "1s"}}}`: {Limits: map[string]limits{"a": {3, time.Second}}},
		`{"by-port": {"80": "a"}}`:                      {ByPort: map[int]string{80: "a"}},
		`{"key": "YWJj"}`:                               {Key: []byte("abc")},
		`{"any": {"a": [1, true]}}`:                     {Any: map[string]any{"a": []any{1.0, true}}},
		`{"ratio": "inf"}`:                              {Ratio: float32(math.Inf(1))},
		`{"small": "4k", "token": "4k"}`:                {Token: 4000},
		`{"huge": 18446744073709551615}`:                {Huge: math.MaxUint64},
		`{"pointer": 7, "on": true}`:                    {Pointer: &seven, On: true},
		`{"pointer": null, "Name": null, "cpus": null}`: {},
		`{"name": "x"}`:                                 {Name: "x"},
		` null `:                                        {},
		``:                                              {},
	} {
		var got everything
		err := DecodeInto([]byte(text), &got)
		if strings.Contains(text, "small") { // the other field is still decoded
			if err == nil || err.Error() != `small: "4k" is too large; must be at most 255` {
				t.Errorf("%s: %v", text, err)
			}
		} else if err != nil {
			t.Errorf("%s: %v", text, err)
		}

		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s\ngot  %+v\nwant %+v", text, got, want)
		}
	}
}

func TestDecode_Defaults(t *testing.T) {
	var got everything
	if err := Decode(nil, &got); err != nil || got.Buffer != 64<<10 || got.Wait != -time.Second || !got.Address.IsLoopback() {
		t.Errorf("%v, %v, %v, %v", got.Buffer, got.Wait, got.Address, err)
	}
}

func TestDecode_ReportsAllFieldErrors(t *testing.T) {
	const text = `{
		"bufer": 1, "buffer": "64 XB", "wait": "-5s", "cpus": ["a", 1, "b"], "limits": {"x": {"files": 40000, "fils": 1}}, "list": [{"wait": []}],
		"by_port": 3, "by-port": 4, "on": "maybe", "Name": 3.10, "small": -1, "token": "secret", "address": "here", "pair": "a,b,c", "huge": {}
	}`

	err := Decode([]byte(text), new(everything))
	got := map[string]string{}
	for _, e := range field.Errors(err) {
		got[e.Field] += e.Err.Error() + "|"
	}

	want := map[string]string{
		"bufer":          `unknown key; did you mean "buffer"?|`,
		"buffer":         `invalid size "64 XB": unknown unit "XB"`,
		"wait":           `"-5s" is negative; must be a duration such as 1m30s|`,
		"cpus":           `invalid integer "a": use only digits, such as 4|invalid integer "b"`,
		"limits.x.files": `40000 is out of range; must be between -32768 and 32767|`,
		"limits.x.fils":  `did you mean "files"?|`,
		"list":           `element 1: wait: a list is not a duration such as 1m30s|`,
		"by-port":        `4 is not a mapping; use the form {NAME: VALUE}|`,
		"by_port":        `duplicate of by-port; remove one of them|`,
		"on":             `"maybe" is not a boolean; must be true or false|`,
		"Name":           `3.10 is not a string; put it in quotes|`,
		"small":          `-1 is negative; must be at least 0|`,
		"token":          `invalid value|`,
		"address":        `ParseAddr("here")`,
		"pair":           `too many elements: got 3, limit is 2|`,
		"huge":           `a mapping is not a number|`,
	}

	for name, text := range want {
		if !strings.Contains(got[name], text) {
			t.Errorf("%s: %s, want %s", name, got[name], text)
		}
		delete(got, name)
	}
	if len(got) > 0 {
		t.Errorf("there are also %v", got)
	}
}

func TestDecode_RejectsNonConfig(t *testing.T) {
	for text, want := range map[string]string{
		`{} {}`:       "trailing data after the JSON object",
		`[1]`:         "must be a mapping",
		`{"buffer": `: "unexpected EOF",
		`7`:           "must be a mapping",
	} {
		err := Decode([]byte(text), new(everything))
		if _, isField := errors.AsType[*field.Error](err); isField || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}

	if err := Decode([]byte(`{"a": 1}`), new(struct{})); err == nil ||
		err.Error() != "a: unknown key; no keys are accepted here, so remove it" {
		t.Error(err)
	}
}

func TestDecode_ErrorAndDepthLimits(t *testing.T) {
	type tree struct {
		Below []tree
	}

	for data, want := range map[string]string{
		`{"below": [` + strings.Repeat(`{"a": 1, "b": 1},`, 1000) + `{}]}`:    "1980 more errors are not shown",
		strings.Repeat(`{"below": `, 1000) + "{}" + strings.Repeat("}", 1000): "nested more than 100 levels deep",
	} {
		if err := Decode([]byte(data), new(tree)); err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > 5000 {
			t.Errorf("got %.6000v, want %q", err, want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"buffer":"x", "cpus": [[]]}`))
	f.Add([]byte(`{"small":1e99, "limits": {"": null}}`))
	f.Fuzz(func(_ *testing.T, data []byte) {
		_ = Decode(data, new(everything))
	})
}
