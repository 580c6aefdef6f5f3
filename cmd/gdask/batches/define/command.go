package define

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// commandSpec defines a template of a command.Spec.
func (f *Flags) commandSpec(d *Definition, p *parser, args []string, in Input) (err error) {
	if f.shell == shellUnnamed && in.Shell != nil {
		configured, err := in.Shell()
		if err != nil {
			return err
		}
		f.shell = cmp.Or(shellFlag(configured), shellUnnamed)
	}

	args = f.appendItems(p, args)
	p.command = strings.Join(args, " ")
	f.checkArguments(p, args, in)

	d.identify("command", args...)
	d.identify("--shell", f.shell.String())
	d.Request.Environment = command.EncodeSubmitter(in.Environ)

	env := f.variables(d, p, in.Environ)
	d.named = f.readNamedFiles(p, args, d.script, in)
	d.Request.Scripts = d.named.digests()
	if err := f.addSlurmVariables(d, p, args, env, in); err != nil {
		return err
	}

	var argv []any
	if f.shell.isSet() {
		d.Request.Label = "sh"
		d.Request.Command = p.command
		s := parseScript(p, p.command)
		argv = f.shellCommand(d, s)
		argv = append(argv, s.rewrite(env))
	} else {
		d.Request.Label = filepath.Base(args[0])
		if d.script != nil {
			d.Request.Label = filepath.Base(d.script.path)
		}
		if strings.ContainsAny(args[0], " \t\n=") {
			d.Request.Label = "command" // it may be a whole command line, and read-only users see the label
		}

		for i, arg := range args {
			if d.script != nil && i == d.script.argument && arg == d.script.path { // its directory may have braces
				argv = append(argv, arg)
				continue
			}

			t := p.parse(arg)
			argv = append(argv, specValue(t))
			if len(t.Parts) > 1 && isScript(args, i) {
				f.checkNestedShell(p, args, i, in)
			}
		}
	}

	dir := p.parse(in.expandHome(f.dir))
	if f.dir == "" && in.Dir != "" {
		dir.Parts = []placeholder.Part{{Text: in.Dir}}
	} else if in.Dir != "" {
		dir = placeholder.Template{
			Type:  placeholder.Path,
			Parts: slices.Insert(dir.Parts, 0, placeholder.Part{Text: in.Dir + "/"}),
		}
	}

	d.identify("directory", filepath.Clean(in.path(f.dir)))
	d.Request.TaskDirectory = filepath.Clean(in.path(in.expandHome(f.dir)))

	spec := map[string]any{"args": argv, "dir": specValue(dir), "env": env}
	files := map[string]placeholder.Template{}
	for stream, name := range map[string]string{"stdin": f.stdin, "stdout": f.stdout, "stderr": f.stderr} {
		d.identify("--"+stream, strings.ReplaceAll(name, d.jobID, "%A"))
		if name == "-" {
			return usagef("--%s must name a file, because tasks are not connected to this terminal", stream)
		}
		if name != "" {
			files[stream] = d.withTaskIDs(p.parse(in.expandHome(name)))
			spec[stream] = specValue(files[stream])
		}
	}

	if d.script != nil {
		if err := f.addScript(d, spec, dir, files); err != nil {
			return err
		}
	} else if err := checkFiles(p.items, dir, files, false); err != nil {
		return &UsageError{err}
	}

	d.Request.Spec, err = msgp.AppendIntf(nil, spec)
	return err
}

var variableSyntax = lazyregexp.New(`^[A-Za-z_]\w*$`)

// allVariables returns the values of --env, and the variable that stands for --grace-period.
func (f *Flags) allVariables() []string {
	if f.gracePeriod == "" {
		return f.env
	}
	return append(slices.Clip(f.env), f.gracePeriod)
}

// variables returns the variables of --env.
func (f *Flags) variables(d *Definition, p *parser, environ []string) map[string]any {
	env := map[string]any{}
	entries := map[string]string{}
	for _, entry := range f.allVariables() {
		name, value, ok := strings.Cut(entry, "=")
		if !variableSyntax().MatchString(name) || name == placeholder.Mark {
			p.failf("invalid --env name %q; use NAME=VALUE, with letters, digits and underscores in the name", name)
		} else if ok {
			env[name] = specValue(p.parse(value))
		} else if i := slices.IndexFunc(environ, func(kv string) bool { return strings.HasPrefix(kv, name+"=") }); i >= 0 {
			env[name] = environ[i][len(name)+1:]
			entry = environ[i]
		} else {
			p.failf("--env %s: the environment variable is not set; export it, or use %[1]s=VALUE", name)
		}
		entries[name] = entry
	}

	d.identify("--env", slices.Sorted(maps.Values(entries))...)
	return env
}

// checkFiles returns an error if a task would overwrite a file that another task writes, or
// that any task reads.
func checkFiles(it *items, dir placeholder.Template, files map[string]placeholder.Template, appends bool) error {
	if len(files) == 0 {
		return nil
	}

	type use struct {
		index int32
		reads bool
	}

	seed := maphash.MakeSeed()
	users := map[uint64]use{} // the names themselves would double the memory
	streams := slices.Sorted(maps.Keys(files))
	return it.each(func(index int, fields []string) error {
		for _, stream := range streams {
			name := expand(files[stream], index, fields)
			if name == "" {
				return fmt.Errorf("the file name for --%s is empty", stream)
			}

			taskInput := Input{Dir: expand(dir, index, fields)}
			full := filepath.Clean(taskInput.path(name))
			key := maphash.String(seed, full)
			current := use{index: int32(index), reads: stream == "stdin"}
			isDevice := full == "/dev/null" || full == "/dev/stdout" || full == "/dev/stderr"

			switch previous, ok := users[key]; {
			case isDevice || (current.reads && len(files) == 1):
			case !ok:
				users[key] = current
			case previous.reads != current.reads:
				return fmt.Errorf("%q is a task's --stdin, and would be overwritten with output; choose another name", name)
			case !current.reads && previous != current && !appends:
				return fmt.Errorf("--%s %q would overwrite the output of task %d; add {#} to the name",
					stream, name, previous.index)
			}
		}

		return nil
	})
}

// commandLine formats a command's spec for a POSIX shell.
func commandLine(spec map[string]any, showDir bool) string {
	var words []string
	env, _ := spec["env"].(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(env)) {
		words = append(words, name+"="+quote(fmt.Sprint(env[name])))
	}

	args, _ := spec["args"].([]any)
	for i, arg := range args {
		word := quote(fmt.Sprint(arg))
		if i == 0 && strings.Contains(word, "=") { // not an assignment
			word = "''" + word
		}
		words = append(words, word)
	}

	redirections := []struct{ stream, operator string }{{"stdin", "<"}, {"stdout", ">"}, {"stderr", "2>"}}
	for _, r := range redirections {
		name, ok := spec[r.stream].(string)
		if !ok {
			continue
		}

		if r.stream == "stderr" && name == spec["stdout"] {
			words = append(words, "2>&1")
		} else {
			words = append(words, r.operator+quote(name))
		}
	}

	if showDir {
		return fmt.Sprintf("(cd %s && %s)", quote(fmt.Sprint(spec["dir"])), strings.Join(words, " "))
	}

	return strings.Join(words, " ")
}

var plainWord = lazyregexp.New(`^(?:[\w=/.,:%+@-]|\{[\w/#]*\.?\})+$`)

// quote quotes text as one word for a POSIX shell. Bytes that a terminal would not display
// are written with printf, because not every shell has $'...'.
func quote(text string) string {
	if plainWord().MatchString(text) {
		return text
	}

	var b strings.Builder
	for char := range strings.SplitSeq(text, "") {
		if char == "\n" || textutil.EscapeLine(char) == char {
			b.WriteString(shellquote.Escape(char))
			continue
		}
		for _, c := range []byte(char) {
			fmt.Fprintf(&b, `'"$(printf '\%03o')"'`, c)
		}
	}

	return "'" + b.String() + "'"
}

func quoteAll(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = quote(word)
	}
	return strings.Join(quoted, " ")
}
