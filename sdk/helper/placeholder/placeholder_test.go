package placeholder

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"
)

func encode(tb testing.TB, v any) []byte {
	tb.Helper()
	b, err := msgp.AppendIntf(nil, v)
	if err != nil {
		tb.Fatal(err)
	}
	return b
}

func TestModifiers(t *testing.T) {
	for item, want := range map[string][4]string{ // {/.} {//} {/} {.}
		"a/b.tar.gz": {"b.tar", "a", "b.tar.gz", "a/b.tar"},
		"a.d/b":      {"b", "a.d", "b", "a.d/b"},
		"b.":         {"b.", ".", "b.", "b."},
		".rc":        {"", ".", ".rc", ""},
		"/b.c":       {"b", "/", "b.c", "/b"},
		"a/..//b/":   {"", "a/..", "", "a/..//b/"},
		"/":          {"", "/", "", "/"},
		"":           {"", ".", "", ""},
	} {
		for i, want := range want {
			if got, err := (Part{Field: 1, Modifier: Modifiers[i]}).expand(1, []string{item}); got != want || err != nil {
				t.Errorf("{%s} of %q = %q, %v; want %q", Modifiers[i], item, got, err, want)
			}
		}
	}
}

// Stored batches have these bytes, so this test must not change.
func TestStoredFormat(t *testing.T) {
	const stored = "\x92\x81\xac__Template__\x94\xa6string\xa2o/\x92\x01\xa2/.\x92\x00\xa0\xc3"
	written := encode(t, []any{Template{String, []Part{{Text: "o/"}, {Field: 1, Modifier: "/."}, {}}}, true})
	got, err := Fill([]byte(stored), 7, []string{"a/\xff{}.c"})
	if string(written) != stored || string(got) != "\x92\xa6o/\xff{}7\xc3" || err != nil {
		t.Errorf("wrote %q, filled in %q, %v", written, got, err)
	}
}

func TestTypes(t *testing.T) {
	for _, c := range []struct {
		kind, item string
		want       any // nil for an error
	}{
		{Integer, "007", int64(7)}, {Integer, "1e3", int64(1000)}, {Integer, "1.5", nil}, {Integer, "", nil},
		{Integer, "18446744073709551615", uint64(1<<64 - 1)}, {Number, "18446744073709551617", nil},
		{Number, "0.5", 0.5}, {Number, "0,5", nil}, {Number, "NaN", nil}, {Number, "1e999", nil},
		{Boolean, "TRUE", true}, {Boolean, "2", nil}, {Bytes, "\xff", []byte{0xff}},
		{Auto, "12", int64(12)}, {Auto, "012", "012"}, {Auto, "false", false}, {Auto, "x", "x"}, {"future", "1", nil},
	} {
		filled, err := Fill(encode(t, Template{c.kind, []Part{{Field: 1}}}), 1, []string{c.item})
		if got, _, _ := msgp.ReadIntfBytes(filled); !reflect.DeepEqual(got, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("%s %q = %#v, %v; want %#v", c.kind, c.item, got, err, c.want)
		}
	}
}

func TestFill_MarkerInStringIsData(t *testing.T) {
	template := encode(t, Template{String, []Part{{Field: 1}}})
	spec := encode(t, []any{string(template), template})
	if got, err := Fill(spec, 1, []string{"x"}); !bytes.Equal(got, spec) || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func exampleSpec(tb testing.TB) []byte {
	tb.Helper()
	return encode(tb, map[string]any{"dir": "/home/user", "args": []any{
		"convert", Template{String, []Part{{Field: 1}}}, Template{Path, []Part{{Text: "png/"}, {Field: 1, Modifier: "/."}, {Text: ".png"}}},
	}})
}

func FuzzFill(f *testing.F) {
	f.Add(exampleSpec(f), "a/b.c")
	f.Add(encode(f, Template{Number, []Part{{}, {Field: 2, Modifier: "//"}}}), "1\x002")
	f.Add([]byte(marker+"\xdd\xff\xff\xff\xff\xa4path"), "")

	f.Fuzz(func(t *testing.T, spec []byte, item string) {
		before := bytes.Clone(spec)
		filled, err := Fill(spec, 1, strings.Split(item, "\x00"))
		if !bytes.Equal(spec, before) {
			t.Fatal("the spec was modified")
		}

		if rest, invalid := msgp.Skip(spec); err != nil || invalid != nil || len(rest) > 0 {
			return
		}
		if rest, err := msgp.Skip(filled); err != nil || len(rest) > 0 {
			t.Fatalf("%q is not one value: %v", filled, err)
		}
	})
}

func BenchmarkFill(b *testing.B) {
	spec := exampleSpec(b)
	fields := []string{"scans/page 17.tif"}
	for b.Loop() {
		if _, err := Fill(spec, 17, fields); err != nil {
			b.Fatal(err)
		}
	}
}
