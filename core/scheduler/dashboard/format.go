package dashboard

import (
	"fmt"
	"html/template"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// fact is a name-value row in a table.
type fact struct {
	Name  string
	Value any
}

// firstKeys returns up to maxRows keys as strings.
func firstKeys(keys []wire.Key) []string {
	texts := make([]string, min(len(keys), maxRows))
	for i := range texts {
		texts[i] = keys[i].Short()
	}
	return texts
}

// timeElement renders t as a <time> element in UTC. The page's script converts it to the
// local time zone.
func timeElement(t time.Time) template.HTML {
	t = t.UTC()
	attribute := t.Format("2006-01-02T15:04:05.000Z")
	text := t.Format("2006-01-02 15:04:05 UTC")
	return template.HTML(fmt.Sprintf(`<time datetime="%s">%s</time>`, attribute, text)) //nolint:gosec // contains no user input
}

// formatSeconds formats a duration with three significant digits, such as "283ms".
func formatSeconds(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	unit := time.Nanosecond
	for unit < time.Second && d >= 1000*unit {
		unit *= 10
	}
	return d.Round(unit).String()
}

func formatPriority(p [3]float64) string {
	if p[0] == 0 {
		p[0] = 0 // normalize negative zero
	}
	return fmt.Sprintf("%g, %g, %g", p[0], p[1], p[2])
}
