package history

import (
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

const (
	// maxKindName is the length in bytes at which the name of a task prefix is cut.
	maxKindName = 200
	// MaxShownKey is the length in bytes at which a displayed key is cut.
	MaxShownKey = 1000
)

// KindName returns the name under which a task prefix is kept and displayed. It is short,
// valid UTF-8 as Prometheus requires, and never Others.
func KindName(prefix string) string {
	if prefix == Others {
		return "others"
	}
	return strings.ToValidUTF8(cut(prefix, maxKindName), "?")
}

// ShownKey returns a key for display.
func ShownKey(k wire.Key) string { return cut(k.String(), MaxShownKey) }

func cut(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "") + "…"
}
