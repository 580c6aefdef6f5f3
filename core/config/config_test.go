package config

import (
	"bytes"
	"encoding/binary"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/spf13/pflag"

	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// sample is a configuration with one key of each type.
type sample struct {
	name         string
	workers      int
	strict       bool
	saturation   float64
	target       float64
	limit        int64
	timeout      time.Duration
	again        time.Duration // set by the same key
	dirs         []string
	environ      map[string]string
	title, mode  string
	nannyEnviron map[string]string
	resources    map[string]float64
	plugins      map[string]*samplePlugin
}

type samplePlugin struct {
	command string
	config  map[string]any
}

func (s *sample) keys() *Keys {
	*s = sample{
		name:       "mine",
		mode:       "auto",
		saturation: 1.1,
		target:     0.6,
		timeout:    time.Minute,
		environ:    map[string]string{"A": "1"},
		plugins:    map[string]*samplePlugin{},
	}

	k := new(Keys)
	k.Text("name", "name of the cluster", &s.name).OneOf("mine", "yours")
	k.Int("cluster.n-workers", "number of workers", &s.workers).Default(nil).AtLeast(0)
	k.Bool("cluster.strict", "refuse more", &s.strict)
	k.Number("distributed.scheduler.worker-saturation", "tasks for each thread", &s.saturation).Positive(", or inf")
	k.Fraction("distributed.worker.memory.target", "fraction of the limit", &s.target).NullInDask(0)
	k.Bytes("cluster.limit", "bytes of memory", &s.limit)
	k.Duration("distributed.comm.timeouts.connect", "time for a connection", &s.timeout, &s.again)
	k.List("plugins.dirs", "directories", &s.dirs).Path()
	Map(k, "cluster.environ", "variables", Text, &s.environ).CaseSensitive()
	Map(k, "distributed.nanny.environ", "variables", Text, &s.nannyEnviron).CaseSensitive()
	k.Text("title", "any text", &s.title).AnyText()
	k.Text("mode", "auto or none", &s.mode).OneOf("auto", "none")
	Map(k, "distributed.worker.resources", "amounts", Number, &s.resources)

	k.Named("plugins.worker", "plugins by name", func(name string, k *Keys) {
		p := new(samplePlugin)
		s.plugins[name] = p
		k.Text("cmd", "the executable", &p.command)
		Map(k, "config", "the plugin's own", Any, &p.config)
	})

	return k
}

func write(t *testing.T, path, text string) string {
	t.Helper()

	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func load(t *testing.T, sources Sources) (*sample, *Loaded) {
	t.Helper()

	var s sample
	l, err := Load(s.keys(), sources)
	if err != nil {
		t.Fatal(err)
	}
	return &s, l
}

func TestLoad_LayerPrecedence(t *testing.T) {
	const key = "distributed.scheduler.worker-saturation"
	dir := t.TempDir()
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.String("saturation", "", "")

	sources := Sources{
		DaskDirs:  []string{dir + "/dask"},
		SystemDir: dir + "/etc",
		UserDir:   dir + "/home",
		Flags:     flags,
		FlagKeys:  map[string]string{"saturation": key},
	}

	expect := func(want float64, origin string) {
		t.Helper()
		s, l := load(t, sources)
		if s.saturation != want || l.origin[key].String() != origin {
			t.Errorf("worker-saturation is %v from %q, want %v from %q", s.saturation, l.origin[key], want, origin)
		}
	}
	expect(1.1, "default")

	f := write(t, dir+"/dask/distributed.yaml", "distributed: {scheduler: {worker-saturation: 2}}")
	expect(2, f+":1")

	sources.Env = append(sources.Env, "DASK_DISTRIBUTED__SCHEDULER__WORKER_SATURATION=3")
	expect(3, "DASK_DISTRIBUTED__SCHEDULER__WORKER_SATURATION")

	f = write(t, dir+"/etc/gdask.yaml", "distributed: {scheduler: {worker_saturation: 4}}")
	expect(4, f+":1")

	f = write(t, dir+"/home/b.yaml", "distributed: {scheduler: {worker-saturation: 5.5}}")
	expect(5.5, f+":1")

	f = write(t, dir+"/x.json", `{"distributed": {"scheduler": {"worker-saturation": 6}}}`)
	sources.Files = []string{f}
	expect(6, f+":1")

	sources.Env = append(sources.Env, "GDASK_DISTRIBUTED__SCHEDULER__WORKER_SATURATION=7")
	expect(7, "GDASK_DISTRIBUTED__SCHEDULER__WORKER_SATURATION")

	if err := flags.Set("saturation", "8"); err != nil {
		t.Fatal(err)
	}
	expect(8, "--saturation")
}

func TestLoad_AllKeyTypes(t *testing.T) {
	file := write(t, t.TempDir()+"/all.yaml", `
name: yours
cluster: { n_workers: 4, strict: yes, limit: 2GiB, environ: { B: 2 } }
distributed:
  scheduler: { worker-saturation: .inf }
  worker: { memory: { target: false }, resources: { GPU: 2 } }
  comm: { timeouts: { connect: 0 } }
plugins:
  dirs: [/a, /b]
  worker:
    one: { cmd: /x, config: { model_size: small, n: 3 } }
    two: null
`)

	got, _ := load(t, Sources{Files: []string{file}})
	want := &sample{
		name:       "yours",
		mode:       "auto",
		workers:    4,
		strict:     true,
		saturation: math.Inf(1),
		limit:      2 << 30,
		dirs:       []string{"/a", "/b"},
		environ:    map[string]string{"A": "1", "B": "2"},
		resources:  map[string]float64{"GPU": 2},
		plugins: map[string]*samplePlugin{
			"one": {"/x", map[string]any{"model_size": "small", "n": unquoted.Value{Text: "3", YAML: 3}}},
			"two": {},
		},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestLoad_Null(t *testing.T) {
	dir := t.TempDir()
	sources := Sources{Files: []string{
		write(t, dir+"/a.yaml", "name: yours\ncluster: {n-workers: 3}\ndistributed: {worker: {memory: {target: 0.5}}}"),
		write(t, dir+"/b.yaml", "name: null\ncluster: {n-workers: null}\ndistributed: {worker: {memory: {target: null}}}"),
	}}
	if s, _ := load(t, sources); s.name != "mine" || s.target != 0.6 || s.workers != 0 {
		t.Errorf("%+v", s)
	}
}

func TestPrint_RoundTrip(t *testing.T) {
	file := write(t, t.TempDir()+"/c.yaml",
		"cluster: {n-workers: 4, environ: {A_TOKEN: hush, DB: redis://u:hush@h}}\nplugins: {worker: {one: {cmd: /x}}}")
	s, l := load(t, Sources{Files: []string{file}})
	var out bytes.Buffer
	if err := l.Print(&out); err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{
		"A_TOKEN: <redacted>", `DB: "redis://u:<redacted>@h"`, "# " + file + ":1\n", "# default\n",
		"    # fraction of the limit\n", "  strict: false ", "      cmd: /x ", "  connect: 1m0s ",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}

	if strings.Contains(out.String(), "hush") {
		t.Errorf("a secret is printed:\n%s", &out)
	}

	again, _ := load(t, Sources{Files: []string{write(t, t.TempDir()+"/again.yaml",
		strings.ReplaceAll(out.String(), secrets.Redacted, "hush"))}})
	if !reflect.DeepEqual(again, s) {
		t.Errorf("%+v is read from\n%s", again, &out)
	}

	out.Reset()
	_, l = load(t, Sources{})
	if err := l.Print(&out); err != nil || !strings.Contains(out.String(), "\n  # n-workers:  ") ||
		!strings.Contains(out.String(), "# not set\n") {
		t.Errorf("%v, no key that is not set in\n%s", err, &out)
	}
}

func TestErrors_LineAndAdvice(t *testing.T) {
	for yaml, want := range map[string]string{
		"namee: x":                               `1: namee is not a gdask key; did you mean name?`,
		"cluster:\n  strict: no\n  n_wrokers: 3": `3: cluster.n-wrokers is not a gdask key; did you mean cluster.n-workers?`,
		"plugins: {worker: {a: {cdm: /x}}}":      `1: plugins.worker.a.cdm is not a gdask key; did you mean plugins.worker.a.cmd?`,
		"distributed: {worker: {memory: {tagret: 1}}}": `1: distributed.worker.memory.tagret is not a gdask key; did ` +
			`you mean distributed.worker.memory.target?`,
		"zzz: 1":                            `1: zzz is not a gdask key; valid keys: cluster, distributed, mode, name, plugins, title`,
		"\nn_workers: 3":                    `2: n-workers is not a gdask key; did you mean cluster.n-workers?`,
		"scheduler: {worker-saturation: 3}": `1: scheduler is not a gdask key; did you mean distributed.scheduler?`,
		"cluster: 3":                        `1: cluster is 3, but must be a mapping; indent its keys below it, such as environ: ...`,
		"cluster: {environ: 3}":             `1: cluster.environ is 3, but must be a mapping; indent its keys below it, such as NAME: VALUE`,
		"cluster:\n  n-workers:3":           `1: cluster is "n-workers:3"; add a space after the colon, as in n-workers: 3`,
		"cluster: {n-workers: many}":        `1: cluster.n-workers is "many"; must be an integer`,
		"cluster: {n-workers: true}":        `1: cluster.n-workers is true; must be an integer`,
		"cluster: {strict: 1}":              `1: cluster.strict is 1; must be true or false`,
		"cluster: {limit: 2 XB}": `1: cluster.limit: invalid size "2 XB": unknown unit "XB"; use B, kB, ` +
			`MB, GB, TB, PB, EB, KiB, MiB, GiB, TiB, PiB or EiB`,
		"distributed:\n  worker:\n    resources:\n      A: 1\n      GPU: x": `5: distributed.worker.resources.GPU is "x"; must be a number`,
		"cluster: {n-workers: 1, n_workers: 2}":                             `1: cluster.n-workers is defined twice, with - and with _; remove one of them`,
		"name: yours\nname: mine":                                           `2: name is already defined on line 1; merge the two entries`,
		"plugins: {worker: {a.b: {}}}": `1: plugins.worker.a.b is written with ` +
			`a dot; nest the keys instead, as in cluster: {n-workers: 4}`,
		"cluster: {n-workers: -1}":                         `1: cluster.n-workers is -1; must be at least 0`,
		"distributed: {scheduler: {worker-saturation: 0}}": `1: distributed.scheduler.worker-saturation is 0; must be greater than 0, or inf`,
		"distributed: {worker: {memory: {target: 1.2}}}": `1: distributed.worker.memory.target is ` +
			`1.2; must be a fraction of the memory limit up to 1, or false`,
		"name: mien":            `1: name is "mien"; must be one of mine, yours; did you mean "mine"?`,
		"plugins: {dirs: [$A]}": `1: plugins.dirs is ["$A"]; use the full path, or ~/ if HOME is set, because $NAME and ~USER are not expanded`,
		"distributed: {worker: {multiprocessing-method: fork}}": `1: distributed.worker.multiprocessing-method is a ` +
			`Dask key that has no effect in gdask; remove it here (it can stay in Dask's own files)`,
		"- name":                       "1: the file must contain keys and values, such as\n  cluster:\n    n-workers: 4",
		"name: mine\n---\nname: yours": "2: multiple YAML documents are not supported; remove the --- line",
		"cluster:\n\tn-workers: 3":     "2: line is indented with a tab; use spaces",
		"name: mine\ncluster:\n  strict: no\n n-workers: 3": "4: inconsistent indentation; indent all keys of a mapping by the same number of spaces",
		"cluster:\n  strict: no\n    n-workers: 3":          "3: inconsistent indentation; indent all keys of a mapping by the same number of spaces",
		"cluster:\n  n-workers:3\n  strict: no":             "2: missing space after the colon; write n-workers: 3",
		"cluster:\n  n-workers 3\n  strict: no":             "2: missing colon; write the line as key: value",
		"plugins:\n  dirs: [/a, /b\nname: mine":             "2: unclosed bracket; close it, or add a comma between its items",
		"name: 'mine\ncluster: {}":                          "1: unterminated string; add the closing quote",
		"name: @mine":                                       "1: value starts with a character that is reserved in YAML; quote the value",
		"name: a: b":                                        "1: value contains a colon followed by a space; quote the value",
		"[cluster]\nn-workers = 2\nname = \"a\"\n":          "1: " + otherFormat,
		"n-workers = 2\nname = a\n":                         "1: " + otherFormat,
		"name: *mine":                                       "1: value starts with *, which YAML reads as an alias; quote the value",
	} {
		file := write(t, t.TempDir()+"/c.yaml", yaml)
		var s sample
		if _, err := Load(s.keys(), Sources{Files: []string{file}}); err == nil || err.Error() != file+":"+want {
			t.Errorf("%q:\ngot  %v\nwant %s", yaml, err, want)
		}
	}
}

func TestErrors_SortedByLine(t *testing.T) {
	file := write(t, t.TempDir()+"/c.yaml", "name: mien\nzzz: 1\ncluster:\n  strict: 7\n  n-workers: -1\ncluster: {}\n")
	var s sample
	_, err := Load(s.keys(), Sources{Files: []string{file}, Env: []string{"GDASK_CLUSTER__STRICT=maybe"}})
	var lines []string
	for line := range strings.Lines(err.Error()) {
		lines = append(lines, strings.TrimPrefix(line, file+":")[:2])
	}

	if got := strings.Join(lines, " "); got != "1: 2: 4: 5: 6: GD" {
		t.Errorf("%s in\n%v", got, err)
	}
}

func TestErrors_JSONLineNumbers(t *testing.T) {
	for text, want := range map[string]string{
		"{\n \"name\": \"mine\",\n \"cluster\": {\"n-workers\": -1}\n}": `3: cluster.n-workers is -1; must be at least 0`,
		"{\n \"name\": \"mine\"\n \"cluster\": {}\n}": "3: invalid JSON: " +
			"invalid character '\"' after object key:value pair; check this line and the previous one for a missing " +
			"comma or bracket, or an extra comma",
	} {
		file := write(t, t.TempDir()+"/c.json", text)
		var s sample
		if _, err := Load(s.keys(), Sources{Files: []string{file}}); err == nil || err.Error() != file+":"+want {
			t.Errorf("%s:\ngot  %v\nwant %s", text, err, want)
		}
	}
}

// TestLoad_FileEncodings loads one configuration as saved by editors,
// Windows, web pages and other languages.
func TestLoad_FileEncodings(t *testing.T) {
	const text = "name: yours\ncluster:\n  n-workers: 4\n  environ:\n    A: 'Zoë 😀'\n"
	utf16Text := func(order binary.AppendByteOrder) string {
		b := order.AppendUint16(nil, 0xfeff)
		for _, unit := range utf16.Encode([]rune(text)) {
			b = order.AppendUint16(b, unit)
		}
		return string(b)
	}

	for form, file := range map[string]struct{ name, text string }{
		"with a byte order mark":     {"c.yaml", "\ufeff" + text},
		"UTF-16 of Windows":          {"c.yaml", utf16Text(binary.LittleEndian)},
		"UTF-16, big-endian":         {"c.yaml", utf16Text(binary.BigEndian)},
		"lines of Windows":           {"c.yaml", strings.ReplaceAll(text, "\n", "\r\n")},
		"a block of Markdown":        {"c.yaml", "```yaml\n" + text + "```\n"},
		"blanks of web pages":        {"c.yaml", strings.ReplaceAll(text, " ", "\u00a0")},
		"JSON":                       {"c.json", `{"name": "yours", "cluster": {"n-workers": 4, "environ": {"A": "Zo\u00eb \ud83d\ude00"}}}`},
		"JSON with tabs and slashes": {"c.yaml", "{\n\t\"name\": \"yours\",\n\t\"cluster\": {\"n-workers\": 4.0, \"environ\": {\"A\": \"Zoë 😀\"}}\n}"},
		"JSON of Python": {"c.json", `{"name": "yours", "cluster": {"n-workers": 4, "environ": {"A": ` +
			`"Zoë 😀"}}, "distributed": {"scheduler": {"worker-saturation": Infinity}}}`},
	} {
		got, _ := load(t, Sources{Files: []string{write(t, t.TempDir()+"/"+file.name, file.text)}})
		want := "Zoë 😀"
		if form == "blanks of web pages" {
			want = "Zoë\u00a0😀"
		}
		if got.name != "yours" || got.workers != 4 || got.environ["A"] != want ||
			(form == "JSON of Python" && !math.IsInf(got.saturation, 1)) {
			t.Errorf("%s: %+v", form, got)
		}
	}

	var s sample
	if _, err := Load(s.keys(),
		Sources{Files: []string{write(t, t.TempDir()+"/c.yaml", "name: yours\n# Zo\xeb\n")}}); err == nil ||
		!strings.Contains(err.Error(), "c.yaml:2: invalid UTF-8") {
		t.Errorf("Latin-1: %v", err)
	}
}

// Dask's files may contain keys for other libraries or newer versions, and values that
// gdask cannot use.
func TestLoad_IgnoresUnusableDaskValues(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/d.yaml", "array: {chunk-size: 1}\ndistributed: {brand-new: 1, scheduler: {newer: 2, worker-saturation: 7}}")

	s, _ := load(t, Sources{
		DaskDirs: []string{dir},
		Env:      []string{"DASK_ARRAY__X=1", "DASK_DISTRIBUTED__WORKER__NEW=2", "DASK_CONFIG=y"},
	})
	if s.saturation != 7 {
		t.Errorf("%+v", s)
	}

	write(t, dir+"/d.yaml", "distributed: {scheduler: {worker-saturation: often}}")
	s, l := load(t, Sources{DaskDirs: []string{dir}})
	if s.saturation != 1.1 || l.Unused() == nil ||
		l.Unused().Error() != dir+`/d.yaml:1: distributed.scheduler.worker-saturation is "often"; must be a number` {
		t.Errorf("%+v, ignored: %v", s, l.Unused())
	}
}

func TestEnvVars_SetKeys(t *testing.T) {
	s, l := load(t, Sources{Env: []string{
		"GDASK_NAME=yours", "GDASK_CLUSTER__N_WORKERS=3", "GDASK_PLUGINS__DIRS=/a,/b", "GDASK_DISTRIBUTED__WORKER__MEMORY__TARGET=False",
		"GDASK_PLUGIN=worker", "GDASK_PLUGIN_PATH=/p", "OTHER=1", "GDASK_DISTRIBUTED__WORKER__RESOURCES={GPU: 1}",
	}})
	if s.name != "yours" || s.workers != 3 || strings.Join(s.dirs, ":") != "/a:/b" || s.target != 0 ||
		s.resources["GPU"] != 1 || l.origin["name"].String() != "GDASK_NAME" {
		t.Errorf("%+v, name from %q", s, l.origin["name"])
	}
}

func TestEnvVars_NamedInErrors(t *testing.T) {
	for variable, want := range map[string]string{
		"GDASK_CLUSTER__N_WROKERS=1": "GDASK_CLUSTER__N_WROKERS is not a gdask environment " +
			"variable; did you mean GDASK_CLUSTER__N_WORKERS?",
		"GDASK_NAMEE=x":     "GDASK_NAMEE is not a gdask environment variable; did you mean GDASK_NAME?",
		"GDASK_N_WORKERS=4": "GDASK_N_WORKERS is not a gdask environment variable; did you mean GDASK_CLUSTER__N_WORKERS?",
		"GDASK_CLUSTER_N_WORKERS=4": "GDASK_CLUSTER_N_WORKERS is not a gdask environment " +
			"variable; did you mean GDASK_CLUSTER__N_WORKERS?",
		"GDASK_CLUSTER__N_WORKERS=-4":                     "GDASK_CLUSTER__N_WORKERS is -4; must be at least 0",
		"GDASK_DISTRIBUTED__WORKER__RESOURCES={GPU: two}": `GDASK_DISTRIBUTED__WORKER__RESOURCES: GPU is "two"; must be a number`,
	} {
		flags := map[string]string{"n-workers": "cluster.n-workers"}
		if _, err := Load(new(sample).keys(), Sources{Env: []string{variable}, FlagKeys: flags}); err == nil ||
			err.Error() != want {
			t.Errorf("%s:\ngot  %v\nwant %s", variable, err, want)
		}
	}
}

func TestFiles_DefaultLocations(t *testing.T) {
	s := FromEnvironment([]string{"HOME=/h", "DASK_CONFIG=/d", "GDASK_CONFIG=/g.yaml"})
	if got := strings.Join(s.DaskDirs, " "); got != "/etc/dask /h/.config/dask /d" ||
		s.UserDir != "/h/.config/gdask" || s.Files[0] != "/g.yaml" {
		t.Errorf("%+v", s)
	}

	s = FromEnvironment([]string{"HOME=/h", "XDG_CONFIG_HOME=/x", "DASK_ROOT_CONFIG=/r"})
	if s.UserDir != "/x/gdask" || s.DaskDirs[0] != "/r" {
		t.Errorf("%+v", s)
	}
	if _, err := Load(new(sample).keys(), Sources{Files: []string{"/does/not/exist.yaml"}}); err == nil {
		t.Error("a missing file that was asked for is no error")
	}
}

func TestKeys_NameOf(t *testing.T) {
	var s sample
	k := s.keys()
	if k.NameOf(&s.again) != "distributed.comm.timeouts.connect" ||
		k.NameOf(&s.resources) != "distributed.worker.resources" || k.NameOf(&s.plugins)+k.NameOf(new(int)) != "" {
		t.Error("a variable is mistaken")
	}
}

func FuzzLoadFile(f *testing.F) {
	for _, s := range []string{"name: x", "cluster: {n-workers: 1}", "plugins: {worker: {a: null}}", "a: [",
		"distributed: {scheduler: null}", "- 1", "cluster: {n-workers: null}"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, text string) {
		path := write(t, t.TempDir()+"/f.yaml", text)
		if l, err := Load(new(sample).keys(), Sources{Files: []string{path}}); err == nil {
			if err := l.Print(&bytes.Buffer{}); err != nil {
				t.Error(err)
			}
		}
	})
}
