package config

import (
	"math"
	"slices"
	"testing"
	"time"
)

func TestDescribe_Keys(t *testing.T) {
	k := new(Keys)
	size := int64(64 << 20)
	limit := math.Inf(1)
	wait := 5 * time.Minute
	level := "warn"
	on := true
	k.Bytes("a.size", "a size", &size)
	k.Number("a.limit", "a limit", &limit)
	k.Duration("a.wait", "a time", &wait)
	k.Text("level", "how much", &level).OneOf("warn", "info")
	k.Bool("on", "whether", &on)
	k.Named("pools", "groups", func(_ string, k *Keys) { k.Duration("wait", "a time", new(time.Duration)).OrElse("a.wait") })

	want := []Description{
		{"a.limit", "a limit", "number", "inf"},
		{"a.size", "a size", "size", "64MiB"},
		{"a.wait", "a time", "duration", "5m"},
		{"level", "how much", "one of warn, info", "warn"},
		{"on", "whether", "boolean", "true"},
		{"pools.NAME.wait", "a time", "duration", "same as a.wait"},
	}
	if got := k.Describe(); !slices.Equal(got, want) {
		t.Errorf("%+v", got)
	}
}

func TestDescribe_Schemas(t *testing.T) {
	got, err := DescribeSchema("p", []byte(`{"properties": {"b": {"type": "array", "description": "hosts"}, "a": {"type": "string", "default": "x"}}}`))
	if want := []Description{{"p.a", "", "string", "x"}, {"p.b", "hosts", "list", ""}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestDescribe_ShortDefaults(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0:                "0",
		time.Hour:        "1h",
		90 * time.Minute: "1h30m",
		20 * time.Second: "20s",
		10 * time.Minute: "10m",
	} {
		if got := shortDuration(d); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}

	for n, want := range map[int64]string{0: "0", 50e6: "50MB", 1 << 30: "1GiB", 1023: "1023"} {
		if got := sizeText(n); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
