package textutil

import (
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzShorten(f *testing.F) {
	f.Add("a", uint16(100), uint8(0))
	f.Add("é€😀", uint16(1000), uint8(7))
	f.Add("😀", uint16(17), uint8(2))

	f.Fuzz(func(t *testing.T, part string, count uint16, more uint8) {
		text := strings.Repeat(part[:min(len(part), 50)], int(count))
		limit := 64 + int(more)
		name := ShortenName(text, limit)
		if len(name) > limit || (len(text) <= limit && name != text) || (len(text) > limit && !IsShortenedName(name)) ||
			name == ShortenName(text+"x", limit) {
			t.Errorf("ShortenName(%q, %d) = %q", text, limit, name)
		}

		once := Shorten(text, limit)
		if utf8.ValidString(text) && !utf8.ValidString(name+once) {
			t.Errorf("a rune was split: %q, %q", name, once)
		}

		if len(text) <= limit || strings.Contains(text, "omitted") {
			return
		}

		for short, size := range map[string]int{
			once:                             len(text),
			Shorten(once, limit):             len(text),
			Shorten(once+" and more", limit): len(text) + 9,
		} {
			mark := omission().FindStringSubmatch(short)
			if omitted, _ := strconv.Atoi(mark[1]); len(short)-len(mark[0])+omitted != size || len(short) > limit+maxMark {
				t.Errorf("%d bytes became %q", size, short)
			}
		}
	})
}
