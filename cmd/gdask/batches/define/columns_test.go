package define

import (
	"strings"
	"testing"
)

func TestDefine_Colsep(t *testing.T) {
	for _, c := range []struct{ input, separator, command, want string }{
		{"a.x\tb\r\nc.y\td", `\t`, "e {2} {1.}", "e b a\ne d c"},
		{" a , b c,", ",", "e", "e a 'b c' ''"},
		{"a   b", `\s+`, "e {} z", "e a b z"},
		{"a,b\nc", ",", "e {1}-{2}", "usage: standard input, line 2 (\"c\") has no column 2…"},
		{"a,b\nc", ",", "e", "usage: …has no column 2"},
		{"a,b\nc,", ",", "e {1}-{2}", "e a-b\ne c-"},
		{"a,b,c\nd,e", ",", "e {2}", "e b\ne e"},
		{"a,b", ",", "e {1}/{3}", "usage: standard input has no column {3}, only {1}, {2}…"},
		{"a,b", ",", "grep -E x{3} {1}", "warning: …\ngrep -E x{3} a"},
		{"", ",", "e {1} {2}", ""},
		{"a|b", "|", "e", "usage: …regular expression"},
		{"a", "(", "e", "usage: invalid --colsep…"},
	} {
		expect(t, c, outcome(define(c.input, "--each-line - --colsep "+c.separator, strings.Fields(c.command)...)), c.want)
	}

	expect(t, "lists", outcome(define("", "-C ,", "e", "{3}{2}", ":::", "a,b", ":::", "c")), "e cb")
	expect(t, "file and list", outcome(define("a,b\nc,d", "-C , --each-line -", "e", "{3}{1}{2}", ":::", "7", "8")), "e 7ab\ne 8ab\ne 7cd\ne 8cd")
	expect(t, "literal", outcome(define("a,b", "-C , --each-line -", "e", "{2}", ":::", "7")),
		"usage: the command does not use the items…gdask -- e {2} {3} ::: 7")
	expect(t, "paired", outcome(define("a,b\nc,d", "-C , --each-line -", "e", ":::+", "7", "8")), "e a b 7\ne c d 8")
	expect(t, "empty file", outcome(define("", "-C , --each-line -", "e", "{3}", ":::", "7")), "")
	expect(t, "array", outcome(define("", "-C , --array 1", "e")), "usage: --colsep requires…")
	expect(t, "awk", outcome(define("", "", "awk", "{s += $1} END {print s}", ":::", "a")), "awk '{s += $1} END {print s}' a")
}
