package batches

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

const (
	maxCauses      = 1000 // further failures are grouped by exit code only
	maxShownCauses = 10
	maxExamples    = 3
)

// cause is a group of tasks that failed in the same way. Its status and detail come from
// the first task.
type cause struct {
	Count    int        `json:"count"`
	ExitCode int        `json:"exit_code"`
	Status   text       `json:"status"`
	Detail   text       `json:"detail"`
	Examples []itemJSON `json:"examples"`
	varies   bool       // the messages differ
}

// causes groups failed tasks, by their message without the parts that vary.
type causes map[string]*cause

func (all causes) add(t *batch.Task) {
	key := fmt.Sprint(t.ExitCode, " ", pattern(failure(t.Status, t.Detail), t.Fields))
	detail := text(t.Detail)
	if all[key] == nil && len(all) >= maxCauses {
		key = fmt.Sprint(t.ExitCode)
		detail = "various messages"
	}

	c := all[key]
	if c == nil {
		c = &cause{ExitCode: t.ExitCode, Status: text(t.Status), Detail: detail}
		all[key] = c
	}

	c.varies = c.varies || c.Status != text(t.Status) || c.Detail != detail
	c.Count++
	if len(c.Examples) < maxExamples {
		c.Examples = append(c.Examples, newItemJSON(t))
	}
}

// sorted returns the groups, largest first.
func (all causes) sorted() []*cause {
	list := slices.AppendSeq([]*cause{}, maps.Values(all))
	slices.SortFunc(list, func(a, b *cause) int {
		return cmp.Or(b.Count-a.Count, a.Examples[0].Index-b.Examples[0].Index)
	})
	return list
}

var (
	numbers = lazyregexp.New(`-?(0x[[:xdigit:]]+|\d+(\.\d+)?(e[-+]?\d+)?)`)

	// unprintable matches control characters and invalid UTF-8, also as quoted by coreutils.
	unprintable = lazyregexp.New(`\$'(\\(\d{3}|[a-z]))+'|[\x00-\x1f\x{fffd}]+`)

	// Programs quote a file name only if it needs it, so quotes say nothing about the cause.
	quotes = strings.NewReplacer(`'`, "", `"`, "", "`", "", "‘", "", "’", "", `\`, "")
)

// pattern replaces numbers, and the item in the form of any placeholder, with #.
func pattern(message string, fields []string) string {
	plain := func(s string) string {
		s = unprintable().ReplaceAllLiteralString(s, "?")
		s = quotes.Replace(s)
		return numbers().ReplaceAllLiteralString(s, "#")
	}

	var forms []string
	for _, f := range fields {
		stem := strings.TrimSuffix(f, path.Ext(f))
		forms = append(forms, plain(f), plain(stem), plain(path.Base(f)), plain(path.Base(stem)))
	}

	slices.SortFunc(forms, func(a, b string) int { return len(b) - len(a) })
	message = plain(message)

	for _, form := range forms {
		if strings.Trim(form, "#.") != "" {
			message = replaceWord(message, form)
		}
	}
	return message
}

// replaceWord replaces word with #, except where it is part of a longer word.
func replaceWord(s, word string) string {
	var b strings.Builder
	for {
		before, after, found := strings.Cut(s, word)
		b.WriteString(before)
		if !found {
			return b.String()
		}

		left, _ := utf8.DecodeLastRuneInString(b.String())
		right, _ := utf8.DecodeRuneInString(after)
		if unicode.IsLetter(left) || unicode.IsLetter(right) {
			b.WriteString(word)
		} else {
			b.WriteString("#")
		}
		s = after
	}
}

func failure(status, detail string) string {
	if detail == "" {
		return status
	}
	return status + ": " + detail
}

// formatCauses returns two lines for each of the largest groups: the cause and its first tasks.
func formatCauses(list []*cause) string {
	var b strings.Builder
	for _, c := range list[:min(len(list), maxShownCauses)] {
		var similar string
		if c.varies {
			similar = " (or similar)"
		}
		b.WriteString(textutil.SafeSprintf("  %s × %s%s\n", formatThousands(c.Count),
			failure(string(c.Status), string(c.Detail)), similar))

		var examples []string
		for _, e := range c.Examples {
			var fields []string
			for _, f := range e.Item {
				fields = append(fields, string(f))
			}
			if len(fields) > 0 {
				examples = append(examples, taskName(e.Index, fields))
			}
		}

		if c.Count > len(c.Examples) {
			examples = append(examples, "and "+formatThousands(c.Count-len(c.Examples))+" more")
		}
		if len(examples) > 0 {
			b.WriteString(textutil.SafeSprintf("      %s\n", strings.Join(examples, ", ")))
		}
	}

	if len(list) > maxShownCauses {
		rest := 0
		for _, c := range list[maxShownCauses:] {
			rest += c.Count
		}
		b.WriteString("  " + formatThousands(rest) + " × other causes\n")
	}

	return b.String()
}

// taskName returns a task's index, and its item unless that is the same.
func taskName(index int, fields []string) string {
	name := fmt.Sprint(index)
	if item := strings.Join(fields, ", "); item != "" && item != name {
		name += " (" + textutil.Shorten(item, 120) + ")"
	}
	return "task " + name
}
