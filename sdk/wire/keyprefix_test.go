package wire

import (
	"strings"
	"testing"
)

// The expected names match dask.utils.key_split and distributed's task groups.
func TestKey_Names(t *testing.T) {
	long := strings.Repeat("n", 300)
	for _, c := range []struct {
		key           Key
		group, prefix string
	}{
		{StrKey("x"), "x", "x"},
		{StrKey("x-1"), "x", "x"},
		{StrKey("hello-world-1"), "hello-world", "hello-world"},
		{StrKey("inc-0123abcd"), "inc", "inc"},
		{StrKey("inc-abcdefab"), "inc", "inc"},
		{StrKey("inc-abcdefgh"), "inc-abcdefgh", "inc-abcdefgh"},
		{StrKey("ae05086432ca935f6eba409a8ecd4896"), "data", "data"},
		{StrKey("<module.submodule.myclass object at 0xdaf372>"), "myclass", "myclass"},
		{StrKey("('x-2', 1)"), "x", "x"},
		{StrKey("_x-1"), "x", "x"},
		{StrKey("-x"), "Other", "Other"},
		{StrKey("1,2"), "1", "1"},
		{StrKey("__"), "Other", "Other"},
		{StrKey("<>"), "Other", "Other"},
		{StrKey(""), "Other", "Other"},
		{StrKey("größe-1"), "größe", "größe"},
		{StrKey("x-größe-1"), "x-größe", "x-größe"},
		{BytesKey([]byte("hello-world-1")), "hello-world", "hello-world"},
		{IntKey(5), "Other", "Other"},
		{FloatKey(1.5), "Other", "Other"},
		{Key(""), "Other", "Other"},
		{TupleKey(StrKey("x-abc123"), IntKey(3)), "x-abc123", "x"},
		{TupleKey(TupleKey(StrKey("x-1"), IntKey(1)), IntKey(3)), "x-1", "x"},
		{TupleKey(IntKey(3), StrKey("x")), "Other", "Other"},
		{TupleKey(), "Other", "Other"},
		{TupleKey(StrKey(long[:40]+"-1"), IntKey(3)), long[:40] + "-1", long[:40]},
		{TupleKey(StrKey(long+"-1"), IntKey(3)), long + "-1", long},
		{TupleKey(sameKeys(16)...), "x-1", "x"},
	} {
		group := c.key.Group()
		if prefix := PrefixOfGroup(group); group != c.group || prefix != c.prefix {
			t.Errorf("%v: group %q prefix %q, want %q and %q", c.key, group, prefix, c.group, c.prefix)
		}
	}
}

func sameKeys(n int) []Key {
	r := make([]Key, n)
	for i := range r {
		r[i] = StrKey("x-1")
	}
	return r
}

func TestKey_MalformedNames(t *testing.T) {
	for _, raw := range []string{
		"\xa5ab", "\xd9", "\xd9\xff", "\xda\xff", "\xda\x00", "\x91", "\x91\xa5a", "\x92\xd9\x40a",
		"\x91\xda\x01\x00a", "\xdc", "\xdc\x00\x01", "\xc4", "\xc4\x05a", "\xff",
	} {
		if name := Key(raw).Prefix(); name == "" {
			t.Errorf("%q has no name", raw)
		}
	}
}

func TestKey_String(t *testing.T) {
	for want, k := range map[string]Key{
		"add-1":         StrKey("add-1"),
		"('x', 0, 1.5)": TupleKey(StrKey("x"), IntKey(0), FloatKey(1.5)),
		"('x',)":        TupleKey(StrKey("x")),
		"5":             IntKey(5),
		`"\xc1"`:        "\xc1",
		"<no key>":      "",
	} {
		if got := k.String(); got != want {
			t.Errorf("%q: %s, want %s", string(k), got, want)
		}
	}
}
