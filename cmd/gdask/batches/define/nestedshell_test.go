//go:build unix

package define

import (
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"
)

func TestNestedShell_RefusesOnlyParsedItems(t *testing.T) {
	for _, c := range [][3]string{ // script, item, start of the outcome
		{"rm -f {}", "report copy", `usage: standard input, line 1: the shell would parse "report copy"…gdask --shell=sh -- 'rm -f {}'`},
		{"rm -f {}", "*.txt", "usage: …"},
		{"rm -f {}", "#1", "usage: …"},
		{"rm -f x{}", "#1", "warning: …starts with #"},
		{"rm -f {}", "dir/é-a_b,c=d@e%f+g:h#i~j!.txt", "sh -c…"},
		{"rm -f {/}", "my files/a", "sh -c…"},
		{`rm -f "{}"`, "it's a (copy) & *", "sh -c…"},
		{`rm -f "{}"`, "a$b", "usage: …"},
		{`rm -f '{}'`, `a "$b"`, "sh -c…"},
		{`rm -f '{}'`, "it's", "usage: …"},
		{`eval "rm {}"`, "a b", "usage: …"},
		{"{}", "rm -f a b", "sh -c…"},
	} {
		expect(t, c[:2], outcome(define(c[1], "--each-line -", "sh", "-c", c[0])), c[2])
	}

	expect(t, "launcher", outcome(define("a b", "--each-line -", "env", "sh", "-c", `cp {} "{.}.x"`)),
		`usage: …gdask -- env sh -c 'cp "$1" "$2.x"' sh {} {.}`)
	expect(t, "arguments", outcome(define("a b", "--each-line -", "sh", "-c", `cp {} "$1"`, "sh", "x")),
		`usage: …gdask --env ITEM1={} -- sh -c 'cp "${ITEM1}" "$1"' sh x`)
}

func TestNestedShell_AcceptedItemsStayLiteral(t *testing.T) {
	const alphabet = "ab ab '\"\\$`*?[]{},.#~;&()=!"
	rng := rand.New(rand.NewPCG(1, 2))
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"a": "", "b": ""}) // for patterns to match

	for range 400 {
		item := "a"
		for range 1 + rng.IntN(3) {
			i := rng.IntN(len(item) + 1)
			item = item[:i] + string(alphabet[rng.IntN(len(alphabet))]) + item[i:]
		}

		script := "printf '<%s>' " + []string{"{}", `"{}"`, "'{}'"}[rng.IntN(3)]
		if _, err := define(item, "--each-line -", "bash", "-c", script); err != nil {
			continue
		}

		cmd := exec.CommandContext(t.Context(), "bash", "-c", strings.ReplaceAll(script, "{}", item))
		cmd.Dir = dir
		if out, _ := cmd.Output(); string(out) != "<"+item+">" {
			t.Errorf("%s accepts %q, and prints %q", script, item, out)
		}
	}
}

func TestNestedShell_Corrections(t *testing.T) {
	for want, args := range map[string][]string{
		`--env 'CODE=rm {}' -- bash -c -e 'eval "$CODE"'`:       {"bash", "-c", "-e", "rm {}"},
		`--env ITEM1={} -- bash -ec 'f() { e "${ITEM1}"; }; f'`: {"bash", "-ec", "f() { e {}; }; f"},
	} {
		expect(t, args, outcome(define("a b", "--each-line -", args...)), "usage: …"+want)
	}
}
