package failure

import (
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/units"
)

// Workers and journals of older releases have some facts only in their messages. The strings in this file are those
// of the releases, so they must not follow changes to the current messages.

var legacyTotal = lazyregexp.New(`used ([0-9.]+ \w+) in total`)

// legacyUsedBytes reads Death.UsedBytes from the Death.Cause that an older worker reported.
func legacyUsedBytes(cause string) (int64, bool) {
	match := legacyTotal().FindStringSubmatch(cause)
	if match == nil {
		return 0, false
	}

	used, err := units.ParseBytes(match[1])
	return used, err == nil
}

// fillFromLegacyText sets the fields that the journal of an older release lacks.
func (c *Cause) fillFromLegacyText() {
	for _, d := range c.Deaths {
		if strings.HasPrefix(d.Cause, "probably out of memory") {
			d.Inferred = true
		}
	}

	if c.memoryNote != "" || len(c.Deaths) == 0 {
		return
	}
	if i := strings.Index(c.ExceptionText, "\nThe task needs "); i >= 0 {
		c.memoryNote = c.ExceptionText[i+1:]
	}
}
