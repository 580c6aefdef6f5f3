// Package pages generates the manual pages for configuration keys, commands and
// differences from Dask.
package pages

import (
	"strings"
	"unicode/utf8"
)

// lineLength is the maximum line length, unless a single word is longer.
const lineLength = 120

// generated is the notice at the top of every generated page.
const generated = "<!-- Written by `make pages`: change the program's texts, not this page. -->\n"

// page builds a Markdown page.
type page struct{ strings.Builder }

func newPage(title string) *page {
	p := new(page)
	p.WriteString("# " + title + "\n\n" + generated)
	return p
}

func (p *page) heading(level int, text string) {
	p.WriteString("\n" + strings.Repeat("#", level) + " " + text + "\n")
}

// paragraph adds one or more paragraphs separated by blank lines.
func (p *page) paragraph(text string) {
	for part := range strings.SplitSeq(text, "\n\n") {
		p.WriteString("\n" + wrap(part, ""))
	}
}

// item adds a list item with a hanging indent. Each part starts on a new line.
func (p *page) item(parts ...string) {
	for i, part := range parts {
		text := wrap(part, "  ")
		if i == 0 {
			text = "-" + text[1:]
		}
		if i < len(parts)-1 {
			text = strings.TrimSuffix(text, "\n") + "\\\n"
		}
		p.WriteString(text)
	}
}

func (p *page) block(language, text string) {
	p.WriteString("\n```" + language + "\n" + strings.Trim(text, "\n") + "\n```\n")
}

// wrap breaks text into indented lines without splitting code spans.
func wrap(text, margin string) string {
	var b strings.Builder
	line := margin
	for _, word := range words(text) {
		if length := utf8.RuneCountInString(line); length > len(margin) {
			if length+1+utf8.RuneCountInString(word) > lineLength-1 { // leave room for a trailing \
				b.WriteString(line + "\n")
				line = margin
			} else {
				line += " "
			}
		}
		line += word
	}
	return b.String() + line + "\n"
}

// words splits text at spaces outside code spans.
func words(text string) (all []string) {
	inCode := false
	for field := range strings.FieldsSeq(text) {
		if inCode {
			all[len(all)-1] += " " + field
		} else {
			all = append(all, field)
		}
		inCode = inCode != (strings.Count(field, "`")%2 == 1)
	}
	return all
}

// sentence capitalizes text and ends it with a period.
func sentence(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	return strings.TrimSuffix(strings.ToUpper(string(first))+text[size:], ".") + "."
}

func code(text string) string { return "`" + text + "`" }

// anchor returns the link anchor for a heading.
func anchor(heading string) string {
	return strings.NewReplacer(" ", "-", ",", "", ":", "").Replace(strings.ToLower(heading))
}
