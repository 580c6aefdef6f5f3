package configstruct

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

type timeouts struct {
	Dial time.Duration `json:"dial" default:"1s"`
}

type config struct {
	timeouts
	Delay  time.Duration            `json:"delay" default:"1ms"`
	Steps  []time.Duration          `json:"steps"`
	ByName map[string]time.Duration `json:"by_name"`
	Text   string                   `json:"text"`
	Big    int64                    `json:"big"`
	Plain  *timeouts
}

func TestDuration_StringOrSeconds(t *testing.T) {
	var got config
	const text = `{"delay": "1m30s", "steps": ["1s", 5, 0.5, "2 minutes"], "by_name": {"a": "2ms"}, "text": "3s", ` +
		`"big": 9007199254740993, "plain": {"dial": "4h"}}`
	if err := Decode([]byte(text), &got); err != nil {
		t.Fatal(err)
	}

	want := config{
		timeouts: timeouts{time.Second},
		Delay:    90 * time.Second,
		Steps:    []time.Duration{time.Second, 5 * time.Second, time.Second / 2, 2 * time.Minute},
		ByName:   map[string]time.Duration{"a": 2 * time.Millisecond},
		Text:     "3s",
		Big:      9007199254740993,
		Plain:    &timeouts{4 * time.Hour},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	if err := Decode([]byte(`{"delay": -2}`), &got); err == nil {
		t.Errorf("a negative duration is %v", got.Delay)
	}

	if err := Decode([]byte(`{"delay": "soon"}`), &got); err == nil ||
		!strings.Contains(err.Error(), `delay: invalid duration "soon": unknown unit`) {
		t.Errorf("got %v", err)
	}
}
