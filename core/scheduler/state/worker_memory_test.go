package state

import (
	"fmt"
	"strings"
	"testing"
)

func TestGrowth_AttributedToTasks(t *testing.T) {
	type step struct {
		ran    string
		change int64
	}

	for name, c := range map[string]struct {
		steps []step // repeated
		want  string
	}{
		"one prefix leaks":      {[]step{{"leak", 10}, {"other", 0}}, "leak"},
		"temporary memory":      {[]step{{"big", 500}, {"", 0}, {"", 0}, {"", 0}, {"", -500}, {"leak", 10}}, "leak"},
		"late measurement":      {[]step{{"leak", 0}, {"", 10}, {"other", 0}}, "leak"},
		"prefixes run together": {[]step{{"a b", 10}, {"c", 0}}, "a b"},
		"too many to tell":      {[]step{{"a b c d e", 10}}, ""},
		"growth while idle":     {[]step{{"a", 1}, {"", 0}, {"", 0}, {"", 50}}, ""},
		"no growth":             {[]step{{"a", 0}}, ""},
	} {
		var g memoryGrowth
		level := int64(100)
		g.Sample(level)

		for i := range 100 {
			g.Ran(fmt.Sprint("once", i))
			g.Sample(level)

			for _, s := range c.steps {
				for prefix := range strings.FieldsSeq(s.ran) {
					g.Ran(prefix)
				}
				level += s.change
				g.Sample(level)
			}
		}

		if got := strings.Join(g.Suspects(), " "); got != c.want || len(g.byPrefix) > maxAttributedPrefixes {
			t.Errorf("%s: got %q of %d prefixes, want %q", name, got, len(g.byPrefix), c.want)
		}
	}
}
