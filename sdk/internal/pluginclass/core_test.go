package pluginclass

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/field"
)

type limits struct {
	Files int    `json:"files" default:"16" doc:"open at once"`
	Mode  string `json:"mode" default:"fast"`
}

type common struct {
	Level int `json:"level" default:"3"`
}

type config struct {
	common
	Path    string            `json:"path" default:"/tmp/x" doc:"where it is"`
	Ratio   float64           `json:"ratio" default:"0.5"`
	On      bool              `json:"on" default:"true"`
	Every   time.Duration     `json:"every" default:"1m30s"`
	Names   []string          `json:"names" default:"[\"a\",\"b\"]"`
	Env     map[string]string `json:"env"`
	Limits  limits            `json:"limits"`
	Maybe   *limits           `json:"maybe"`
	Hidden  string            `json:"-"`
	private int
	Plain   uint
}

// newCore returns a Core whose implementation is its own configuration.
func newCore() *Core[*config] {
	return New("worker class", "c", func(cfg *config) (*config, error) { return cfg, nil })
}

func configured(t *testing.T, data string) *config {
	t.Helper()

	c := newCore()
	if err := c.Configure([]byte(data)); err != nil {
		t.Fatal(err)
	}

	cfg, err := c.Make()
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestConfig_Defaults(t *testing.T) {
	want := &config{
		common: common{3},
		Path:   "/tmp/x",
		Ratio:  0.5,
		On:     true,
		Every:  90 * time.Second,
		Names:  []string{"a", "b"},
		Limits: limits{16, "fast"},
	}
	if got := configured(t, ""); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}

	got := configured(t, `{"path": "", "on": false, "names": ["c"], "limits": {"files": 3}, "level": 9, "Plain": 7}`)
	want = &config{
		common: common{9},
		Ratio:  0.5,
		Every:  90 * time.Second,
		Names:  []string{"c"},
		Limits: limits{3, "fast"},
		Plain:  7,
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	if got.private != 0 || got.Hidden != "" {
		t.Errorf("got %+v", got)
	}
}

func TestConfig_MatchesSchema(t *testing.T) {
	var schema struct {
		Type       string
		Additional bool `json:"additionalProperties"`
		Properties map[string]struct {
			Type, Description string
			Default           any
			Properties        map[string]struct{ Default any }
		}
	}

	text := newCore().Schema()
	if err := json.Unmarshal(text, &schema); err != nil {
		t.Fatal(err)
	}
	if schema.Type != "object" || schema.Additional {
		t.Errorf("got %s", text)
	}

	for name, typ := range map[string]string{
		"path":   "string",
		"ratio":  "number",
		"on":     "boolean",
		"every":  "string",
		"names":  "array",
		"env":    "object",
		"limits": "object",
		"maybe":  "object",
		"Plain":  "integer",
		"level":  "integer",
	} {
		p, ok := schema.Properties[name]
		if !ok || p.Type != typ {
			t.Errorf("%s: %+v, want a %s", name, p, typ)
		}

		delete(schema.Properties, name)
		if (name == "path" && (p.Default != "/tmp/x" || p.Description != "where it is")) ||
			(name == "level" && p.Default != 3.0) || (name == "limits" && p.Properties["files"].Default != 16.0) {
			t.Errorf("%s: %+v", name, p)
		}
	}

	if len(schema.Properties) > 0 {
		t.Errorf("more properties: %v", schema.Properties)
	}
	if s := New("worker class", "none", func(*struct{}) (int, error) { return 0, nil }).Schema(); s != nil {
		t.Errorf("a class without configuration has the schema %s", s)
	}
}

func TestConfig_Invalid(t *testing.T) {
	c := newCore()
	for data, text := range map[string]string{
		`{"pth": "x"}`:               `pth: unknown key; did you mean "path"?`,
		`{"levl": 1}`:                `did you mean "level"?`,
		`{"ratio": "much"}`:          `ratio: invalid number "much"`,
		`{"limits": {"files": "x"}}`: `limits.files: invalid integer "x"`,
		`{"path": "x"} {}`:           "trailing data after the JSON object",
		`[1]`:                        "must be a mapping",
		`{"Hidden": "x"}`:            "Hidden: unknown key",
		`{"path": `:                  "unexpected EOF",
	} {
		if err := c.Configure([]byte(data)); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%s: got %v, want %s", data, err, text)
		}
	}

	if c.config != nil {
		t.Errorf("a refused configuration was kept: %s", c.config)
	}
}

// A class's build function may modify its configuration.
func TestConfig_CopiedPerCall(t *testing.T) {
	var seen []*config
	c := New("worker class", "c", func(cfg *config) (any, error) {
		seen = append(seen, cfg)
		cfg.Names[0] = "changed"
		return nil, nil
	})

	text := []byte(`{"names": ["given"]}`)
	if err := c.Configure(text); err != nil {
		t.Fatal(err)
	}
	copy(text, "XXXXXXXXXXXXXXXX") // the caller may reuse its buffer

	for range 2 {
		if made, err := c.Make(); made != nil || err != nil {
			t.Fatal(made, err)
		}
	}

	if err := c.Configure(nil); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Make(); err != nil {
		t.Fatal(err)
	}
	if len(seen) != 5 { // two of these are validations
		t.Fatalf("got %+v", seen)
	}

	first, second, third := seen[1], seen[2], seen[4]
	if first == second || len(second.Names) != 1 || len(third.Names) != 2 || third.Names[1] != "b" {
		t.Errorf("got %+v", seen)
	}
}

func TestConfig_ClassValidation(t *testing.T) {
	c := New("worker class", "c", func(cfg *config) (any, error) { return nil, fmt.Errorf("no names like %q", cfg.Names) })
	if err := c.Configure([]byte(`{"names": ["x"]}`)); err == nil || err.Error() != `no names like ["x"]` {
		t.Error(err)
	}
}

func TestConfig_InvalidDefault(t *testing.T) {
	type broken struct {
		N int `json:"n" default:"many"`
	}
	err := New("worker class", "c", func(*broken) (any, error) { return nil, nil }).Validate(nil)
	if err == nil || !strings.Contains(err.Error(), `default "many" of field N`) {
		t.Errorf("got %v", err)
	}
}

// The class can find errors that package configstruct cannot, but its errors about
// default values may only be a consequence of other errors.
func TestConfig_CombinesClassErrors(t *testing.T) {
	c := New("worker class", "c", func(cfg *config) (any, error) {
		var errs []error
		for name, isInvalid := range map[string]bool{
			"path":         cfg.Path == "relative",
			"limits.files": cfg.Limits.Files == 16,
			"Plain":        cfg.Plain == 0,
			"ratio":        true,
		} {
			if isInvalid {
				errs = append(errs, &field.Error{Field: name, Err: errors.New("wrong")})
			}
		}
		return nil, fmt.Errorf("cannot work: %w", errors.Join(append(errs, errors.New("all is wrong"))...))
	})

	err := c.Validate([]byte(`{"path": "relative", "limits": {"mode": 1}, "Plian": 3, "ratio": []}`))
	want := "Plian: unknown key; did you mean \"Plain\"?\nlimits.mode: 1 is not a string; put it in quotes\nratio: a list is not a number\npath: wrong"
	if err == nil || err.Error() != want {
		t.Errorf("got  %v\nwant %s", err, want)
	}
}
