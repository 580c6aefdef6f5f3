package manual

import (
	"strings"
	"testing"
)

// page replaces triple single quotes with code fences.
func page(text string) string { return strings.ReplaceAll(text, "'''", "```") }

func TestRead_Blocks(t *testing.T) {
	p, err := Read(page(`# Start a [cluster](clusters.md)
<!-- python -->
''' yaml cluster.yaml
a: 1
'''

## Two words, ` + "`code`" + `!

1. Type:
   '''sh
   ls # [no](link)
   '''

   '''text
   cluster.yaml
   '''

<!-- in another terminal -->

'''sh
gdask
'''
<!-- not run: it is an example -->
'''text
...
'''
## Two words, code
`))
	if err != nil {
		t.Fatal(err)
	}

	if !p.Python || len(p.Blocks) != 5 || len(p.Links) != 1 || p.Links[0] != (Link{1, "clusters.md"}) {
		t.Fatalf("%+v", p)
	}

	file, ls, gdask := p.Blocks[0], p.Blocks[1], p.Blocks[3]
	if file.File != "cluster.yaml" || file.Language != "yaml" || file.Text != "a: 1\n" || file.Line != 3 {
		t.Errorf("the file is %+v", file)
	}
	if ls.Text != "ls # [no](link)\n" || ls.Prints == nil || *ls.Prints != "cluster.yaml\n" || ls.Background {
		t.Errorf("the first command is %+v", ls)
	}
	if !gdask.Background || gdask.Prints != nil || p.Blocks[4].NotRun != "it is an example" {
		t.Errorf("the second command is %+v", gdask)
	}

	for i, anchor := range []string{"start-a-cluster", "two-words-code", "two-words-code-1"} {
		if p.Headings[i].Anchor != anchor {
			t.Errorf("the anchor is %q, want %q", p.Headings[i].Anchor, anchor)
		}
	}
}

func TestRead_Errors(t *testing.T) {
	for text, says := range map[string]string{
		"a\n'''sh\nls\n": "line 2: unterminated code block",
		"<!-- in other terminal -->\n'''sh\nls\n'''":   `"in other terminal"`,
		"<!-- in another terminal -->\n'''go\nls\n'''": "not a command",
		"<!-- not run: -->\n'''sh\nls\n'''":            "REASON",
		"'''bash\nls\n'''":                             "use sh",
		"'''go main.go run\n'''":                       "optional file name",
	} {
		if _, err := Read(page(text)); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s\nerror %v, want %q", text, err, says)
		}
	}
}
