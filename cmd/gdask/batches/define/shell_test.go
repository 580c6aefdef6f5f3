//go:build unix

package define

import (
	"os/exec"
	"strings"
	"testing"
)

// runDry runs the commands that --dry-run prints, with shell in place of /bin/sh.
func runDry(t *testing.T, d *Definition, shell string) string {
	t.Helper()

	var commands strings.Builder
	if err := d.DryRun(&commands, false); err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(commands.String(), "/bin/sh -c", shell+" -c"))
	out, _ := cmd.CombinedOutput() // the caller compares the output, which includes any error
	return string(out)
}

func shells() []string {
	if _, err := exec.LookPath("bash"); err != nil {
		return []string{"sh"}
	}
	return []string{"sh", "bash"}
}

func TestShell_PassesItemsUnchanged(t *testing.T) {
	items := []string{" a  b ", `it's "x" \ \\n`, "$(echo no) `echo no` $HOME; echo no", "*", "-n\nE\nx", "\xff\x1b\t{} é"}
	for script, want := range map[string]string{ // @ is the item, and each argument is printed in brackets
		`p {} "{}" '{}' x{}y "x {}" 'x {}'`:                              "[@][@][@][x@y][x @][x @]",
		`p "$(p {} "{}" '{}')"`:                                          "[[@][@][@]]",
		"p \"`p {} \"{}\" '{}'`\"":                                       "[[@][@][@]]",
		"x=`p {}`; (p \"$x\" {})":                                        "[[@]][@]",
		`x={}; p "${x}" "${u:-"}"}" $u{} "$u{}"`:                         "[@][}][@][@]",
		`p \{} "\{}" "\\{}" \${} "${}" '${}' "'"`:                        `[{}][\@][\@][$@][$@][$@][']`,
		"p a#{} # it's {}\np {}":                                         "[a#@][@]",
		"cat <<E; cat <<-'F'\n'{}' \"{}\" $(p {})\nE\n\tit's\n\tF\np {}": "'@' \"@\" [@]\nit's\n[@]",
		`p $'\'' {} "$(case a in (a) p {};; esac)"`:                      "['][@][[@]]",
		`a=({} x); p "${a[0]}" {}{1,2}; cat <(p {}) - <<< {}`:            "[@][@1][@2][@]@\n",
		`. /dev/null; p é {}`:                                            "[é][@]",
		"cat <<E | { cat; p {} '{}'; }\n{}\nE":                           "@\n[@][@]",
		"p \\\n{} a\\\n{}":                                               "[@][a@]",
		`case {} in x) ;; *) p {};; esac`:                                "[@]",
		`p $(( $(p {} | wc -c) * 0 << 1 )) {}`:                           "[0][@]",
		`sh -c 'printf "[%s]" "$1"' sh {} 2>&1`:                          "[@]",
	} {
		d, err := define(strings.Join(items, "\x00"), "--each-line - -0 --shell", `p() { printf '[%s]' "$@"; }; `+script)
		if err != nil {
			t.Errorf("%s: %v", script, err)
			continue
		}

		var all string
		for _, item := range items {
			all += strings.ReplaceAll(want, "@", item)
		}

		for _, shell := range shells() {
			expect(t, shell+": "+script, runDry(t, d, shell), all)
		}
	}
}

func TestShell_Arithmetic(t *testing.T) {
	d, err := define("-2\n10\n", "--each-line - --shell", `echo $((({} + {#}) * 2)) "$((1-{}))"`)
	if err != nil {
		t.Fatal(err)
	}
	for _, shell := range shells() {
		expect(t, shell, runDry(t, d, shell), "-2 3\n24 -9\n")
	}
}

func TestShell_Rejections(t *testing.T) {
	for _, script := range []string{
		"echo $(({}))", `echo "$[{}]"`, "(({}))", "let x={}", "[[ a && {} -eq 1 ]]", "a[{}]=1", "echo >& {}",
		"if x=1 eval echo '{}'; then :; fi", `echo $(env bash -ec "cat {}")`, "trap 'rm {}' EXIT", `sh -c -- "cat {}"`,
		"echo ${a[{}]}", "echo ${a:{}}", "a=([{}]=1)", "for ((i={};;)); do :; done", "[[ -v {} ]]", "compgen -W {}", `command "eval" {}`,
	} {
		expect(t, script, outcome(define("1\n010\n", "--each-line - --shell", script)),
			`usage: standard input, line 2: "010" is not a plain integer…`)
	}

	for _, script := range []string{
		"echo ${x:-{}}", "echo $'{}'", "cat <<'E'\n{}\nE", "cat <<{}", "echo `echo \\`echo {}\\``",
	} {
		expect(t, script, outcome(define("1", "--each-line - --shell", script)), "usage: --shell cannot substitute {}…")
	}
}

func TestShell_RefusesIndirectEvaluation(t *testing.T) {
	for _, script := range []string{
		"n={}; echo $((n))", "declare -i n={}", "declare {}=1", "f() { [[ $1 -gt 1 ]]; }; f {}", "read {}", "unset {}",
		"printf -v {} x", "test -v {}", "n={}; echo ${!n}", "n={}; echo ${n@P}", "RANDOM={}", "echo ${a[GDASK_ITEM]}",
	} {
		expect(t, script, outcome(define("a[$(echo 1)]", "--each-line - --shell", script)), "usage: …shell substitution")
		if _, err := define("a[1].txt", "--each-line - --shell", script); err != nil {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestShell_RunsWhatItCannotParse(t *testing.T) {
	const script = `printf '[%s]' {} "{}" '{}' "'{}"; false && echo ${a;b}`
	d, err := define("a  b", "--each-line - --shell=sh", script)
	expect(t, "outcome", outcome(d, err), "warning: gdask cannot parse…")
	expect(t, "output", runDry(t, d, "/bin/sh"), "[a  b][a  b][a  b]['a  b]")
	expect(t, "code as an item", outcome(define("$(a)", "--each-line - --shell=sh", script)), "usage: …has shell syntax")
}

func TestShell_Named(t *testing.T) {
	const script = `[[ $BASH_VERSION ]]`
	for _, c := range [][3]string{ // flag, key, outcome
		{"--shell=sh", "bash", "/bin/sh -c '" + script + "'"},
		{"--shell=/bin/bash", "", "bash --norc -c '" + script + "'"},
		{"--shell", "", "bash --norc -c '" + script + "'"},
		{"--shell", "sh", "/bin/sh -c '" + script + "'"},
		{"--shell=yes", "bash", "bash --norc -c '" + script + "'"},
		{"--shell=zsh", "", "error: …must be bash or sh"},
	} {
		in := Input{Shell: func() (string, error) { return c[1], nil }}
		expect(t, c[:2], outcome(defineIn(in, c[0], script)), c[2])
	}
}
