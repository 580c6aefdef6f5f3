package history

import (
	"strings"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

const (
	// maxPrefixName is the length in bytes at which the name of a task prefix is cut.
	maxPrefixName = 200

	// MaxName is the maximum length in bytes of the name or address of a worker, the ID of
	// a client, and the displayed name of a task group.
	MaxName = 1000
)

// PrefixName returns the name under which a task prefix is kept and displayed. It is short,
// valid UTF-8 as Prometheus requires, and never Others.
func PrefixName(prefix string) string {
	if prefix == Others {
		return "others"
	}
	return strings.ToValidUTF8(textutil.ShortenName(prefix, maxPrefixName), "?")
}
