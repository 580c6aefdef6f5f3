package define

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/spf13/pflag"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/testing/savedtext"
)

// defineIn splits flags at spaces, and passes args unchanged.
func defineIn(in Input, flags string, args ...string) (*Definition, error) {
	var f Flags
	set := pflag.NewFlagSet("submit", pflag.ContinueOnError)
	f.AddTo(set)
	if err := set.Parse(strings.Fields(flags)); err != nil {
		return nil, err
	}
	return f.Define(args, in)
}

func define(stdin, flags string, args ...string) (*Definition, error) {
	return defineIn(Input{Stdin: strings.NewReader(stdin), Dir: "/{}", Environ: []string{"SET={}"}}, flags, args...)
}

// outcome returns the warnings and the dry run, or the error.
func outcome(d *Definition, err error) string {
	var b strings.Builder
	if err == nil {
		for _, w := range d.Warnings {
			b.WriteString("warning: " + w + "\n")
		}
		err = d.DryRun(&b, false)
	}

	if _, ok := errors.AsType[*UsageError](err); ok {
		return "usage: " + err.Error()
	} else if err != nil {
		return "error: " + err.Error()
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// expect compares got with want, in which "…" matches any text.
func expect(t *testing.T, what any, got, want string) {
	t.Helper()
	before, after, wild := strings.Cut(want, "…")
	if got != want && (!wild || !strings.HasPrefix(got, before) || !strings.Contains(got[len(before):], after)) {
		t.Errorf("%q:\n got %s\nwant %s", what, got, want)
	}
}

const bom = "\ufeff"

func toUTF16(text string, bigEndian bool) string {
	var b []byte
	for _, u := range utf16.Encode([]rune(bom + text)) {
		if bigEndian {
			u = u<<8 | u>>8
		}
		b = append(b, byte(u), byte(u>>8))
	}
	return string(b)
}

func TestDefine_EquivalentInputs(t *testing.T) {
	for flags, inputs := range map[string][]string{
		"--each-line -": {
			" a b \n😀\n", " a b \n😀", bom + " a b \r\n😀\r\n", " a b \r😀\r", " a b \r😀\n", "\n\n a b \n \t\n😀\n\n", " a b \r\r\n😀\r\r\n",
			bom + " a b \n" + bom + "😀\n", toUTF16(" a b \r\n😀\r\n", false), toUTF16(" a b \n😀", true),
		},
		"--csv -": {
			"a,b\n1,\"x\n\"\"y\"\"\"\n2,\xff\n", bom + "a;b\r\n1;\"x\r\n\"\"y\"\"\"\r\n;\r\n\r\n2;\xff", "a\tb\r1\t\"x\n\"\"y\"\"\"\r2\t\xff\r",
			"sep=|\r\n a | b \n1|\"x\n\"\"y\"\"\"\n2|\xff\n", "\n \n\"a\",\"b\",\n1,\"x\n\"\"y\"\"\",\n  \n2,\xff,\n",
			",a,b\n0,1,\"x\n\"\"y\"\"\"\n1,2,\xff\n", "a, b\n1, \"x\n\"\"y\"\"\"\n2, \xff\n", "a,b\r\r\n1,\"x\n\"\"y\"\"\"\r\r\n2,\xff\r\r\n",
		},
	} {
		clean, err := define(inputs[0], flags, "true", "{#}")
		if err != nil || clean.Tasks != 2 {
			t.Fatal(clean, err)
		}

		for _, input := range inputs[1:] {
			d, err := define(input, flags, "true", "{#}")
			if err != nil {
				t.Errorf("%q: %v", input, err)
			} else if !reflect.DeepEqual(d.Request.Items, clean.Request.Items) ||
				!maps.Equal(d.Request.Identity, clean.Request.Identity) {
				t.Errorf("%q gives %q with columns %q", input, d.Request.Items.Rows, d.items.names)
			}
		}
	}
}

func TestDefine_ItemsAreTheLinesThatAreNotBlank(t *testing.T) {
	for file := range savedtext.Files(1, 20) {
		want := ""
		for _, line := range file.Lines {
			if line != "" {
				want += line + "\x00"
			}
		}

		d, err := define(file.Content, "--each-line -", "true", "{}")
		if err != nil {
			t.Fatalf("%s: %q: %v", file.Name, file.Content, err)
		}
		if got := string(d.Request.Items.Rows); got != want {
			t.Errorf("%s: %q gives %q, want %q", file.Name, file.Content, got, want)
		}
	}
}

func TestDefine(t *testing.T) {
	const lines, csv = "--each-line - ", "--csv - "
	long := strings.Repeat("x", 1<<17)
	for _, c := range [][4]string{ // standard input, flags, arguments separated by |, outcome
		{"", "--array 0-4:2,9,-1", "e|{}|{#}", "e 0 1\ne 2 2\ne 4 3\ne 9 4\ne -1 5"},
		{"", "--array 5-1", "e", "usage: …upward"},
		{"", "--array 1-5:0", "e", "usage: …upward"},
		{"", "--array 01-10", "e", "usage: …leading zeros"},
		{"", "--array 1-9%2", "e", "usage: …--limit"},
		{"", "--array 1-999999999999", "e", "error: …more than"},
		{"", "--array=", "e", "usage: --array is empty…"},
		{"", "--after=", "e", "usage: --after is empty…"},
		{"", "--array 1 --csv -", "e", "usage: …combined"},
		{"", "--null", "e", "usage: …requires"},
		{"", "--name 12", "e", "usage: invalid batch name…"},
		{"", "", "", "usage: no command…"},
		{"", "", "find|-exec|rm|{}|+", "find -exec rm {} +"},

		{"", lines, "e", ""},
		{"\n \n", csv, "e|{a}", ""},
		{"a,b\n", csv, "e|{a}", ""},
		{long, lines, "{}", long},
		{"a\n\nb\x00", lines, "e", "error: standard input, line 3: …NUL"},
		{"a\nb\rc\n", lines, "e", "error: standard input, line 2: …carriage return"},
		{toUTF16("a\nb", false)[2:], lines, "e", "error: standard input, line 1: …NUL"},
		{"\xff\xfe\x00\x00a\x00\x00\x00", lines, "e", "error: standard input, line 1: …NUL"},
		{"caf\xe9\n", lines, "e|{}", `e 'caf'"$(printf '\351')"''`},
		{"\xff\xfea\x00", lines + "-0", "e|{}", `e ''"$(printf '\377')"''"$(printf '\376')"'a'`},
		{"a\nb\x00 \x00", lines + "-0", "e|{}", "e 'a\nb'\ne ' '"},
		{"d/{#}.c\n", lines, "e|{}|{.}|{/}|{/.}|{//}|x{#}{#}", "e d/{#}.c d/{#} {#}.c {#} d x11"},
		{"a\n", lines, `e|{print $1}|${HOME}|${#}|{"k":"{}"}|x{2}|{{}}`,
			`warning: '${HOME}' is an ordinary argument…e '{print $1}' '${HOME}' '${#}' '{"k":"a"}' x{2} {a}`},
		{"a\n", lines, "e", "usage: the command has no placeholder…"},
		{"a\n", lines, "sh|-c|cat {}", "sh -c 'cat a'"},
		{"a b\n", lines, "sh|-c|{}", "sh -c 'a b'"},

		{"f,n o\nd/x.c,1\n", csv, "e|{f/.}|{n o}|{print}", "warning: {print} is left unchanged; the placeholders are {f}, {n o} and {#}\ne x 1 {print}"},
		{"f\na;b\n", csv, "e|{}|{f}", "e 'a;b' 'a;b'"},
		{"f\n\"\"\n", csv, "e|{f}", "e ''"},
		{"a,b\n1,2\n", csv, "e|{.}", "usage: …{a.}, {b.}"},
		{"#,b\n1,2\n", csv, "e|{#}", "usage: {#} is ambiguous…"},
		{"rate,b\n1,2\n", csv, "e|{rtae}", "usage: …did you mean {rate}?"},
		{"rate,b\n1,2\n", csv, "e|{Rate/}", "usage: …did you mean {rate}?"},
		{"rate,b\n1,2\n", csv, "e|{speed}", "usage: …has no column {speed}"},
		{"rate,b\n1,2\n", csv, "e|${rate}|{b}", "warning: ${rate} is left unchanged…"},
		{"a;b\n0,5;2\n", csv, "e|{a}", "warning: standard input, line 2: …\ne 0,5"},
		{"a;b, c\n1;2\n", csv, "e|{b, c}", "e 2"},
		{"\na;b,c\n1;2,3\n", csv, "e", "error: standard input, line 2: the delimiter…"},
		{"sep=;\na;b\n\"\n\";1\n1\n", csv, "e", "error: standard input, line 5: the row has 1 field, but…"},
		{"a,b\r\r\n1,2\r\r\n0,5,2\r\r\n", csv, "e", "error: standard input, line 3: the row has 3 fields…"},
		{"a,b\n1,\"2\n3,4\n", csv, "e", "error: standard input, line 2: …quote"},
		{"a, a\n", csv, "e", "error: standard input, line 1: two columns…"},
		{"a,\n1,2\n", csv, "e", "error: standard input, line 2: column 2…"},
		{"0.1,4\n1,2\n", csv, "e", "error: standard input, line 1: …header"},

		{"a\n/b\n", lines + "--dir {} --env A={/} --env SET --stdin i --stdout o --stderr o", "e",
			"(cd /{}/a && A=a SET={} e <i >o 2>&1)\n(cd /b && A=b SET={} e <i >o 2>&1)"},
		{"", "--env UNSET", "e", "usage: …not set"},
		{"", "--stdin -", "e", "usage: …must name a file"},
		{"", "--stdout o", "e", "e >o"},
		{"", "--array 1-2 --stdout /dev/null --stderr e{}", "e", "e >/dev/null 2>e1\ne >/dev/null 2>e2"},
		{"", "--array 1-2 --stderr e", "e", "usage: task 2: --stderr…overwrite"},
		{"", "--array 1-2000,2000 --stdout {}", "e", "usage: task 2001: …task 2000"},
		{"a/x.c\n\nb/x.h\n", lines + "--stdout {/.}", "e", "usage: standard input, line 3: …overwrite"},
		{"a.txt\n", lines + "--stdin {} --stdout ./{.}.txt", "e", "usage: …--stdin"},
		{"a,b\n1,\n", csv + "--stdout {b}", "e", "usage: …empty"},

		{"", "--runtime go", "", "usage: …only programs"},
		{"", "--runtime sql --env A=1", "", "usage: --env applies only…"},
		{"7\nx\n", lines + "--runtime any", `a={}|b=[1]|c="{}"|d=x y`,
			"warning: no schema…" + `{"a":7,"b":[1],"c":"7","d":"x y"}` + "\n" + `{"a":"x","b":[1],"c":"x","d":"x y"}`},
	} {
		expect(t, c[:3], outcome(define(c[0], c[1], strings.FieldsFunc(c[2], func(r rune) bool { return r == '|' })...)), c[3])
	}
}

const sqlSchema = `{"type": "object", "additionalProperties": false, "required": ["sql"], "properties": {
	"sql": {"type": "string", "description": "one statement"}, "n": {"type": "integer", "default": 3}, "on": {"type": ["boolean", "null"]},
	"args": {"type": ["array", "null"], "items": {"type": "string"}}, "sizes": {"type": "array", "items": {"type": "number"}},
	"opts": {"type": "object"}, "blob": {"type": "string", "format": "binary"}}}`

func TestDefine_Runtime(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"q.sql": bom + "select {}", "a.json": `["{}"]`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range [][3]string{ // items, arguments, outcome
		{`a"\`, `sql=@q.sql args=["<{}>"]`, `{"args":["<a\"\\>"],"sql":"select {}"}`},
		{"1", `sql={} n={} on={} sizes=["{}.5",2] opts={} args=@a.json`, `{"args":["{}"],"n":1,"on":true,"opts":{},"sizes":[1.5,2],"sql":"1"}`},
		{"\xff", `sql=@@x on=null blob={} n=9007199254740993`, `{"blob":"/w==","n":9007199254740993,"on":null,"sql":"@x"}`},
		{"1", "sqll=x", `usage: runtime sql: unknown field "sqll"; did you mean "sql"? See gdask submit --runtime sql --help`},
		{"1", "n=1", `usage: runtime sql: missing the required field "sql"…`},
		{"1\n\nx", "sql= n={}", `usage: runtime sql: standard input, line 3: field "n" is "x"…`},
		{"1\n\xff", "sql={}", "usage: runtime sql: standard input, line 2: …UTF-8"},
		{"1", "sql= sizes=[{#},{},0.{}]", `{"sizes":[1,1,0.1],"sql":""}`},
		{"x", "sql= sizes=[{}]", `usage: …write "{}" for text`},
		{"1", "sql= sizes=[{}", "usage: …inside quotes"},
		{"7", `sql= opts={"n":{},"s":"\"{"}`, `{"opts":{"n":7,"s":"\"{"},"sql":""}`},
		{"7", `sql={} opts={"n":{},"l":[{}]}`, `warning: …{"opts":{"l":[7],"n":{}},"sql":"7"}`},
		{"1", "sql= args=[1]", `usage: …"args[0]" is an integer`},
		{"1", `sql= opts={"{}":1}`, "usage: …only values"},
		{"1", `sql= opts={"__Future__":"x"}`, "usage: …reserved"},
		{"1", "sql=@{}", "usage: …read once"},
		{"1", "sql=a sql=b", "usage: …twice"},
		{"1", "select", "usage: …FIELD=VALUE"},
	} {
		in := Input{Stdin: strings.NewReader(c[0]), Dir: dir, Schema: []byte(sqlSchema), Environ: []string{"A=1"}}
		d, err := defineIn(in, "--runtime sql --each-line -", strings.Fields(c[1])...)
		expect(t, c[:2], outcome(d, err), c[2])
		if err == nil && (d.Request.Environment != nil || d.Request.Label != "sql") {
			t.Errorf("environment %q, label %q", d.Request.Environment, d.Request.Label)
		}
	}

	help := strings.Join(strings.Fields(RuntimeHelp("sql", []byte(sqlSchema))), " ")
	for _, want := range []string{"args list of string", "n integer (default 3)", "sql string one statement (required)"} {
		expect(t, "help", help, "…"+want)
	}
}

func TestDefine_IdentityAndEnvironment(t *testing.T) {
	request := func(dir, header, flags, program string, environ ...string) batch.SubmitRequest {
		d, err := defineIn(Input{Stdin: strings.NewReader(header + "\n1\n"), Dir: dir, Environ: environ}, "--csv - "+flags, program, "{#}")
		if err != nil {
			t.Fatal(err)
		}
		return d.Request
	}

	base := request("/d", "a", "", "bin/e", "PATH=/bin", "AWS_SECRET_ACCESS_KEY=mine", "GDASK_TOKEN=x", "SLURM_JWT=x", "SLURM_JOB_ID=1",
		"CUDA_VISIBLE_DEVICES=0", "TMPDIR=/t", "SSH_AUTH_SOCK=s", "GDASK_INDEX=1", "_GDASK_1=x", "DASK_DISTRIBUTED__COMM__TLS__CLIENT__KEY=x")
	submitter := command.ParseSubmitter(base.Environment)
	const want = "map[AWS_SECRET_ACCESS_KEY:mine PATH:/bin] map[CUDA_VISIBLE_DEVICES:0 SLURM_JOB_ID:1 SSH_AUTH_SOCK:s TMPDIR:/t]"
	if got := fmt.Sprint(submitter.Variables, submitter.Session); got != want || base.Label != "e" {
		t.Errorf("environment %q, label %q", got, base.Label)
	}

	changed := map[string]batch.SubmitRequest{
		"":             request("/d", "a", "--retries 2 --dir .", "bin/e"),
		"directory":    request("/e", "a", "", "bin/e"),
		"column names": request("/d", "b", "", "bin/e"),
		"command":      request("/d", "a", "", "e"),
		"--shell":      request("/d", "a", "--shell", "bin/e"),
	}
	for _, flag := range []string{"--env", "--stdin", "--stdout", "--stderr", "--after"} {
		changed[flag] = request("/d", "a", flag+" a=b", "bin/e")
	}

	for want, r := range changed {
		for part, digest := range r.Identity {
			if (digest != base.Identity[part]) != (part == want) || (r.Identity[want] == "" && want != "") || r.ID == base.ID {
				t.Errorf("wrong digest of %s after changing %q", part, want)
			}
		}
	}
}

func TestDefine_OptionFlags(t *testing.T) {
	apply := func(flags string) (batch.Options, error) {
		set := pflag.NewFlagSet("retry", pflag.ContinueOnError)
		o := batch.Options{Threads: 4, Limit: 9}
		apply := AddOptionFlags(set)
		err := errors.Join(set.Parse(strings.Fields(flags)), apply(&o))
		return o, err
	}

	got, err := apply("--memory 1GiB --resources GPU=1,a=0.5 --time-limit 30m --priority -1 --limit 0 --retries 2 --max-failures 3")
	want := batch.Options{
		Threads:     4,
		Memory:      1 << 30,
		Resources:   map[string]float64{"GPU": 1, "a": 0.5},
		TimeLimit:   30 * time.Minute,
		Priority:    -1,
		Retries:     2,
		MaxFailures: 3,
	}
	if !reflect.DeepEqual(got, want) || err != nil {
		t.Errorf("got %+v, %v", got, err)
	}

	for _, flags := range []string{"--threads 0", "--retries -1", "--memory 4096", "--priority inf", "--resources GPU", "--resources gdask-threads=2"} {
		_, err := apply(flags)
		expect(t, flags, outcome(&Definition{}, err), "usage: invalid "+strings.Fields(flags)[0]+"…")
	}
}

func FuzzDefine(f *testing.F) {
	f.Add("sep=;\r\na;\"b\"\r1;2", `cat "$(echo {a})" <<-E`+"\n{b}\nE\n`e '{#}'` $((1+{a})) ${x:-y}")
	f.Add(toUTF16("a\n1", true), "[[ {} -eq 1 ]] >&{}; a[{}]=$'x'")

	f.Fuzz(func(t *testing.T, input, script string) {
		for _, flags := range []string{"--csv - --shell", "--each-line - --stdout {}", "--csv - --runtime r"} {
			if d, err := define(input, flags, script); err == nil {
				if err := d.DryRun(new(strings.Builder), true); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
}

func BenchmarkMillionItems(b *testing.B) {
	var input strings.Builder
	for i := range 1_000_000 {
		fmt.Fprintf(&input, "scans/2026/volume/page-%07d.tif\n", i)
	}

	for _, flags := range []string{"--array 1-1000000", "--each-line -", "--csv -", "--each-line - --stdout {/.}.out"} {
		b.Run(flags, func(b *testing.B) {
			for b.Loop() {
				if _, err := define(input.String(), flags, "convert", "{}"); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
