package settings

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
)

var (
	bareNumber = lazyregexp.New(`^[0-9][0-9 '_.,]*$`)

	// minutesSeconds matches Slurm's 90:00 format. Other keys reject it because it could
	// also mean hours and minutes.
	minutesSeconds = lazyregexp.New(`^([0-9]+):([0-5][0-9])$`)
)

// readTimeLimit parses a pool's time limit, also accepting Slurm's formats. A bare number
// means seconds, as for all keys, although Slurm would read it as minutes.
func (p *poolSettings) readTimeLimit(v any) (time.Duration, error) {
	p.typedLimit = ""
	text, err := config.Text(v)
	if err != nil {
		return config.Duration(v)
	}

	p.typedLimit = textutil.CleanInput(text)
	isSlurmFormat := minutesSeconds().MatchString(p.typedLimit) || strings.EqualFold(p.typedLimit, "unlimited") ||
		strings.EqualFold(p.typedLimit, "infinite")
	if limit, ok := units.ParseSlurmTime(p.typedLimit); ok && isSlurmFormat {
		return limit, nil
	}
	return config.Duration(v)
}

// acceptsTimeLimit returns the schema of the values that readTimeLimit accepts.
func acceptsTimeLimit() map[string]any {
	schema := config.AcceptsType[time.Duration]()
	schema["pattern"] = fmt.Sprint(schema["pattern"], "|^(UNLIMITED|unlimited|INFINITE|infinite)$")
	return schema
}

// TimeLimitNotes returns a note for each ambiguous time limit.
func (s *Settings) TimeLimitNotes() (notes []error) {
	for _, name := range slices.Sorted(maps.Keys(s.pools)) {
		p := s.pools[name]
		if other := p.describeAmbiguity(); other != "" {
			notes = append(notes, s.Explain(field.Errorf("%s: %s", field.Name("pools."+name+".time-limit"), other)))
		}
	}
	return notes
}

// describeAmbiguity describes how an ambiguous time limit was interpreted and what else it
// could mean. It returns "" if the limit is unambiguous.
func (p *poolSettings) describeAmbiguity() string {
	if m := minutesSeconds().FindStringSubmatch(p.typedLimit); m != nil && len(m[1]) < 3 && p.TimeLimit < 24*time.Minute {
		hours := m[1] + "h"
		if m[2] != "00" {
			hours += m[2] + "m"
		}
		return fmt.Sprintf("%s is read as minutes and seconds, as in Slurm; write %s if you mean hours, or %s to "+
			"keep this value", p.typedLimit, hours, withUnit(p.TimeLimit))
	}

	if p.TimeLimit == 0 || !bareNumber().MatchString(p.typedLimit) {
		return ""
	}

	return fmt.Sprintf("%s has no unit and is read as %[1]s seconds, while Slurm would read %[1]s minutes; write %s "+
		"or %[1]sm", p.typedLimit, withUnit(p.TimeLimit))
}

// withUnit formats d in the largest unit that divides it: 4m for 240 seconds, and 90m for
// an hour and a half.
func withUnit(d time.Duration) string {
	scales := []struct {
		length time.Duration
		name   string
	}{{time.Hour, "h"}, {time.Minute, "m"}, {time.Second, "s"}}

	for _, u := range scales {
		if d%u.length == 0 {
			return fmt.Sprint(int64(d/u.length)) + u.name
		}
	}
	return d.String()
}
