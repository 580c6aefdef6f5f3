//go:build unix

package define

import (
	"os"
	"os/exec"
	"path/filepath"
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

func TestShell_KeepsOutputOfPOSIXScripts(t *testing.T) {
	for _, script := range []string{
		`echo 'a\tb' $0`, `. /dev/null; echo 'a\tb' $0`, `eval :; x='a\nb'; echo "$x"`, `GROUPS=a; echo $GROUPS`,
		`exec 2>/dev/null; . ./missing; echo continued`, `echo '[[ &> {a,b} $RANDOM' source $0 >&2`, "((echo a); echo $0)",
		`f() { local a=1; export B=$a; }; f; echo $B $((1+1)) $0`,
		`op=+; echo $((1 $op ({} * 2))) '{}' $0`, `n=a; : $(($n = {} + $(echo '{}'))); echo $a $((1--{})) $0`,
		"cat <<E\n'{}' $0\n", "echo a # \\\nfor i in {}; do echo $i $0; done", `echo $0 >&"${fd:-1}"`,
		`echo $(($(echo 1,2 | cut -d, -f1) + 1)) $0`, `trap 'echo ERR in $0' EXIT`, `printf '1%%(%s)' $0`,
	} {
		// In Bash 3.2, which macOS has, the trap of preferBash cannot see which command failed.
		if strings.Contains(script, "./missing") && exec.CommandContext(t.Context(), "bash", "-c", "((BASH_VERSINFO < 4))").Run() == nil {
			continue
		}

		d, err := define("", "--shell --array 3", script)
		if err != nil {
			t.Fatal(err)
		}

		want, _ := exec.CommandContext(t.Context(), "/bin/sh", "-c", strings.ReplaceAll(script, "{}", "3")).CombinedOutput()
		expect(t, script, runDry(t, d, "/bin/sh"), string(want))
	}
}

func TestShell_HostWithoutBash(t *testing.T) {
	d, err := define("", "--shell --env PATH=/nonexistent", ". /dev/null; echo ran")
	if err != nil {
		t.Fatal(err)
	}
	expect(t, "output", runDry(t, d, "/bin/sh"), "ran\n")
}

func TestShell_RunsWhatItCannotParse(t *testing.T) {
	const script = `printf '[%s]' {} "{}" '{}' "'{}"; false && echo ${a;b}`
	d, err := define("a  b", "--each-line - --shell=sh", script)
	expect(t, "outcome", outcome(d, err), "warning: gdask cannot parse…")
	expect(t, "output", runDry(t, d, "/bin/sh"), "[a  b][a  b][a  b]['a  b]")
	expect(t, "code as an item", outcome(define("$(a)", "--each-line - --shell=sh", script)), "usage: …has shell syntax")
}

func TestShell_Choice(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "lib"), nil, 0o600); err != nil { // a missing script has its own warning
		t.Fatal(err)
	}

	const sh, bash, either = "/bin/sh", "Bash, and", "Bash if the host has it"
	for script, want := range map[string]string{ // "" stands for /bin/sh without a warning
		`cd {//} && tool -x "$HOME" '$y' < {} | sort > {.}.out 2>&1 || exit 1`:                 "",
		`n=$(wc -l < {}); if [ "$n" -gt 2 ]; then printf '%s\n' "${n%0}" $((n * 2 - {#})); fi`: "",
		`for f in a b; do echo done {} & done; wait; export A=~x`:                              sh,
		`for f in a b; do echo done {} & done; wait; export A=b`:                               "",

		`tool & for p in $(jobs -p); do wait $p; done`: either,
		`builtin cd {}`:               sh,
		`printf -- '\x41'`:            sh,
		`ulimit -f 1`:                 sh,
		`cat .* {}`:                   sh,
		`echo "$HOME"`:                sh,
		`e $0`:                        sh,
		`e $SHELLOPTS`:                sh,
		`$tool {}`:                    sh,
		`set -e; e {}`:                sh,
		`grep -E a{2,3}b {}`:          sh,
		`sed s/[^a-z]//g {}`:          sh,
		`echo "a\tb" x{1,2}`:          sh,
		`. ./lib; GROUPS=a; e`:        sh,
		`grep --include=*.{c,h} x {}`: bash,
		`echo -e "a\tb" x{1,2}`:       bash,
		`[[ a ]] && echo "a\tb"`:      bash,
		`. ./lib; e {}`:               either,
	} {
		d, err := defineIn(Input{Environ: []string{"HOME=/h"}, Dir: dir}, "--shell --array 1", script)
		if err != nil {
			t.Fatal(err)
		}

		if want != "" {
			want = "the script runs under " + want + "…--shell=bash"
		}
		expect(t, script, strings.Join(d.Warnings, "\n"), want)
	}
}

func TestShell_Named(t *testing.T) {
	const script = `[[ $BASH_VERSION ]]`
	for _, c := range [][3]string{ // flag, key, outcome
		{"--shell=sh", "bash", "/bin/sh -c '" + script + "'"},
		{"--shell=/bin/bash", "", "bash --norc -c '" + script + "'"},
		{"--shell", "sh", "/bin/sh -c '" + script + "'"},
		{"--shell=yes", "bash", "bash --norc -c '" + script + "'"},
		{"--shell=zsh", "", "error: …must be bash or sh"},
	} {
		in := Input{Shell: func() (string, error) { return c[1], nil }}
		expect(t, c[:2], outcome(defineIn(in, c[0], script)), c[2])
	}
}
