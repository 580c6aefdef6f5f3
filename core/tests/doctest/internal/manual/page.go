// Package manual parses the pages of the manual and runs the commands they contain. It is
// used by the tests in core/tests/doctest.
package manual

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Page holds the parts of a Markdown page that the tests check.
type Page struct {
	Blocks   []Block
	Links    []Link
	Headings []Heading

	// Python is true if the page requires Python with Dask, as marked by <!-- python -->.
	Python bool
}

// Block is a fenced code block.
type Block struct {
	Line     int // line number of the opening fence
	Language string
	File     string // file that the reader saves the text to, if any
	Text     string

	// NotRun is the reason the block is not tested, taken from a preceding <!-- not run:
	// REASON --> comment.
	NotRun string

	// Background is true if the block runs in a separate terminal, as marked by a
	// preceding <!-- in another terminal --> comment.
	Background bool

	// Fails is true if the command is expected to fail with the error shown on the page,
	// as marked by a preceding <!-- fails --> comment.
	Fails bool

	// Prints is the expected output of an sh block, taken from the text block that
	// follows it. It is nil if there is no such block.
	Prints *string
}

// Link is a link to another page, a file or a heading.
type Link struct {
	Line   int
	Target string
}

// Heading is a line that starts with #.
type Heading struct {
	Line, Level int
	Anchor      string // URL fragment that links to the heading
}

var (
	fence       = regexp.MustCompile("^( *)(```+)\\s*([^`]*)$")
	comment     = regexp.MustCompile(`^\s*<!--\s*(.*?)\s*-->\s*$`)
	heading     = regexp.MustCompile(`^(#+) +(.*?)\s*$`)
	link        = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	inlineCode  = regexp.MustCompile("`[^`]*`")
	notInAnchor = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// Read parses a page. Errors include the line number.
func Read(text string) (*Page, error) {
	p := &Page{}
	anchors := map[string]int{}
	lines := strings.Split(text, "\n")
	var remark string // HTML comment immediately preceding the current line
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		number := i + 1
		if f := fence.FindStringSubmatch(line); f != nil {
			end := i + 1
			for end < len(lines) && strings.TrimSpace(lines[end]) != f[2] {
				end++
			}

			if end == len(lines) {
				return nil, fmt.Errorf("line %d: unterminated code block", number)
			}

			b, err := newBlock(f[3], remark, unindent(lines[i+1:end], f[1]))
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", number, err)
			}

			b.Line = number
			p.add(b)
			i = end
			remark = ""
			continue
		}

		if strings.TrimSpace(line) == "" {
			continue
		}

		remark = "" // a comment that precedes prose is only a note to authors

		if c := comment.FindStringSubmatch(line); c != nil {
			if c[1] == "python" {
				p.Python = true
			} else {
				remark = c[1]
			}
			continue
		}

		if h := heading.FindStringSubmatch(line); h != nil {
			p.Headings = append(p.Headings, Heading{Line: number, Level: len(h[1]), Anchor: anchor(h[2], anchors)})
		}

		for _, l := range link.FindAllStringSubmatch(inlineCode.ReplaceAllString(line, "`"), -1) {
			p.Links = append(p.Links, Link{Line: number, Target: l[1]})
		}
	}

	return p, nil
}

// newBlock builds a Block from the fence's info string and the preceding comment.
func newBlock(info, remark, text string) (b Block, err error) {
	words := strings.Fields(info)
	b.Text = text

	switch len(words) {
	case 2:
		b.File = words[1]
		fallthrough
	case 1:
		b.Language = words[0]
		if slices.Contains([]string{"bash", "shell", "console"}, b.Language) && b.File == "" {
			return b, fmt.Errorf("unsupported language %s; use sh so that the block is tested", b.Language)
		}
	case 0:
	default:
		return b, fmt.Errorf("invalid info string %q: must be a language and an optional file name", info)
	}

	reason, notRun := strings.CutPrefix(remark, "not run:")
	switch {
	case remark == "":
	case notRun && strings.TrimSpace(reason) != "":
		b.NotRun = strings.TrimSpace(reason)
	case b.Language != "sh" || b.File != "":
		return b, fmt.Errorf("invalid comment %q before a block that is not a command; use \"not run: REASON\"", remark)
	case remark == "in another terminal":
		b.Background = true
	case remark == "fails":
		b.Fails = true
	default:
		return b, fmt.Errorf("invalid comment %q before a block; use \"in another terminal\", \"fails\" or \"not run: REASON\"", remark)
	}

	return b, nil
}

// add appends a block. A text block that follows an sh block also becomes that block's
// expected output.
func (p *Page) add(b Block) {
	if n := len(p.Blocks); n > 0 && b.Language == "text" && b.File == "" && b.NotRun == "" {
		if typed := &p.Blocks[n-1]; typed.Language == "sh" && typed.File == "" {
			typed.Prints = &b.Text
		}
	}
	p.Blocks = append(p.Blocks, b)
}

// unindent joins lines, removing the indentation of a block nested in a list item.
func unindent(lines []string, indentation string) string {
	var text strings.Builder
	for _, line := range lines {
		text.WriteString(strings.TrimPrefix(line, indentation) + "\n")
	}
	return text.String()
}

// anchor returns the anchor that GitHub generates for a heading. Duplicate headings get a
// numeric suffix.
func anchor(heading string, seen map[string]int) string {
	heading = link.ReplaceAllString(heading, "]")
	name := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
	n := seen[name]
	seen[name]++
	if n > 0 {
		name = fmt.Sprintf("%s-%d", name, n)
	}
	return name
}
