package wire

import (
	"cmp"
	"strings"
)

// Dask groups tasks by their keys: "inc-5c3f" belongs to the group and prefix "inc",
// ("sum-1a2b", 0) to the group "sum-1a2b" and the prefix "sum".

// Group returns the name of the key's task group. As in Dask, the name includes the token
// for a tuple key but not for a str key.
func (k Key) Group() string {
	s := k.firstText()
	isTuple := len(k) > 0 && (k[0]&0xf0 == 0x90 || k[0] == 0xdc)
	if isTuple && s != "" {
		return s
	}
	return PrefixOfGroup(s)
}

// Name returns the key itself if it is a str, and otherwise the first element of its tuple, or "".
func (k Key) Name() string { return k.firstText() }

// Prefix returns the task prefix, such as "inc" for "inc-5c3f".
func (k Key) Prefix() string { return PrefixOfGroup(k.Group()) }

// PrefixOfGroup returns the part of a group name that precedes the token, like Dask's key_split.
func PrefixOfGroup(s string) string {
	if s == "" {
		return "Other"
	}

	end := strings.IndexByte(s, '-')
	if end < 0 {
		end = len(s)
	}
	if end == 0 {
		return "Other"
	}

	// A name that does not start with a letter may be a printed tuple, such as "('x', 1)".
	if c := s[0]; c < 0x80 && !isAlpha(c) && c != '<' {
		name := s[:end]
		if i := strings.IndexByte(name, ','); i >= 0 {
			name = name[:i]
		}
		return cmp.Or(strings.Trim(name, "_'()\""), "Other")
	}

	// Extend the prefix word by word, up to the first word that looks like a token.
	for end < len(s) {
		next := strings.IndexByte(s[end+1:], '-')
		if next < 0 {
			next = len(s)
		} else {
			next += end + 1
		}

		if word := s[end+1 : next]; !allAlpha(word) || (len(word) == 8 && allHex(word)) {
			break
		}
		end = next
	}

	return finishName(s[:end])
}

func finishName(name string) string {
	if len(name) == 32 && allHex(name) {
		return "data"
	}

	if name[0] == '<' {
		name = strings.Trim(name, "<>")
		if i := strings.IndexByte(name, ' '); i >= 0 {
			name = name[:i]
		}
		name = name[strings.LastIndexByte(name, '.')+1:]
	}
	return cmp.Or(name, "Other")
}

func isAlpha(c byte) bool { return c|0x20 >= 'a' && c|0x20 <= 'z' }

func allAlpha(s string) bool {
	for i := range len(s) {
		if !isAlpha(s[i]) && s[i] < 0x80 {
			return false
		}
	}
	return s != ""
}

func allHex(s string) bool {
	for i := range len(s) {
		if c := s[i]; !((c >= '0' && c <= '9') || (c >= 'a' && c <= 'f')) {
			return false
		}
	}
	return true
}

// firstText returns the name in a key: the str itself, or the first element of a tuple.
func (k Key) firstText() string {
	for len(k) > 0 {
		if s, ok := k.Str(); ok {
			return s
		}

		switch c := k[0]; {
		case c&0xf0 == 0x90: // small array
			k = firstPart(k[1:])
		case c == 0xdc && len(k) > 3:
			k = firstPart(k[3:])
		case c == 0xc4 && len(k) > 2: // bytes
			return string(k[2:])
		default:
			return ""
		}
	}

	return ""
}

// firstPart trims the remaining tuple elements from a leading str or short bytes. For
// any other first element, it returns k unchanged.
func firstPart(k Key) Key {
	if len(k) == 0 {
		return k
	}

	var n int
	switch c := k[0]; {
	case c&0xe0 == 0xa0:
		n = 1 + int(c&0x1f)
	case (c == 0xd9 || c == 0xc4) && len(k) > 1:
		n = 2 + int(k[1])
	case c == 0xda && len(k) > 2:
		n = 3 + int(k[1])<<8 + int(k[2])
	case c == 0xdb && len(k) > 4:
		n = 5 + int(k[1])<<24 + int(k[2])<<16 + int(k[3])<<8 + int(k[4])
	default:
		return k
	}

	if n < 0 || n > len(k) {
		return ""
	}
	return k[:n]
}
