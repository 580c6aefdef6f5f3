package define

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

const (
	maxScriptWords = 32 // later words are rarely scripts, and each costs a file system access
	maxScriptBytes = 64 << 10
)

var (
	fileWord = lazyregexp.New(`[^\s;&|<>()'"]+`)
	comment  = lazyregexp.New(`(?m)^\s*#.*`)

	scriptName  = lazyregexp.New(`[\w$~{}./-]*\.(sh|bash|env|py|R|pl|jl)\b|\./[\w./-]+`)
	sourcedFile = lazyregexp.New(`(?m)(?:^|[;&]|\bthen)\s*(?:source|\.) +((?:\$\([^)]*\)|[^\s;&|<>()])+)`)
)

// readScripts returns the contents of the small text files that a command names. For an array, indirect has the scripts
// that those name in turn, and the program if it is a script on the PATH. unread is a script that is named or sourced, but was not found.
func (f *Flags) readScripts(p *parser, in Input) (direct, indirect []string, unread string) {
	in.Dir = in.path(in.expandHome(f.dir))
	resolve := func(word string) string { return in.path(in.expandHome(os.Expand(word, in.getenv))) }

	var named []string
	for i, word := range fileWord().FindAllString(p.command, maxScriptWords) {
		data := readScript(resolve(word))
		if data != nil {
			direct = append(direct, string(data))
			named = append(named, resolve(word))
		} else if path, err := exec.LookPath(word); i == 0 && err == nil {
			named = append(named, path)
		}

		isProgram := i == 0 && strings.Contains(word, "/")
		if isProgram && data != nil && !bytes.HasPrefix(data, []byte("#!")) && parseScript(p, string(data)).needsBash() {
			p.warnf("%s has Bash syntax, but may run under /bin/sh; make #!/bin/bash its first line", word)
		}
	}

	if len(p.Ranges) == 0 && !f.header && !in.staysInJob() {
		return direct, nil, ""
	}

	// follow adds the scripts that text mentions. Relative paths start at dir.
	follow := func(text, dir string) {
		find := func(word string) (found bool) {
			paths := append(candidatePaths(word, in.Dir, dir), resolve(word))
			if path, err := exec.LookPath(word); err == nil {
				paths = append(paths, path)
			}

			for _, path := range paths {
				if in.isFile(path) {
					found = true
					if !slices.Contains(named, path) {
						named = append(named, path)
					}
				}
			}
			return found
		}

		files := slices.DeleteFunc(calls(text), func(c call) bool { return !strings.ContainsAny(c.word, "./") })
		for _, c := range files[:min(len(files), maxScriptWords)] { // whatever their extension
			if path := resolve(c.word); !slices.Contains(named, path) && bytes.HasPrefix(readScript(path), []byte("#!")) {
				named = append(named, path)
			}
		}

		text = comment().ReplaceAllString(text, "")
		for _, match := range scriptName().FindAllStringSubmatch(text, maxScriptWords) {
			word, extension := match[0], match[1] // without one, ./name may be data
			if !find(word) && !filepath.IsAbs(word) && extension != "" {
				unread = word
			}
		}
		for _, match := range sourcedFile().FindAllStringSubmatch(text, maxScriptWords) {
			// An absolute path that exists only on the nodes is the site's, such as the setup of modules.
			word := strings.ReplaceAll(match[1], `"`, "")
			if !find(word) && !filepath.IsAbs(word) {
				unread = word
			}
		}
	}

	follow(p.command, in.Dir)
	for i := 0; i < min(len(named), maxScriptWords); i++ {
		data := string(readScript(named[i]))
		indirect = append(indirect, data)
		follow(data, filepath.Dir(named[i]))
	}
	return direct, indirect, unread
}

// candidatePaths returns each tail of a path below each directory, since its start is often a variable, as
// in $SLURM_SUBMIT_DIR/lib/common.sh or $(dirname $0)/common.sh.
func candidatePaths(path string, dirs ...string) (candidates []string) {
	for tail, more := path, true; more; _, tail, more = strings.Cut(tail, "/") {
		for _, dir := range dirs {
			candidates = append(candidates, filepath.Join(dir, tail))
		}
	}
	return candidates
}

// readScript returns the content of a small text file, or nil for anything else.
func readScript(path string) []byte {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 || info.Size() > maxScriptBytes {
		return nil
	}

	data, err := os.ReadFile(path)
	if err != nil || bytes.IndexByte(data, 0) >= 0 {
		return nil
	}
	return data
}

// addArrayVariables gives the tasks of --array the variables of a Slurm job array, unless env has
// them. text is the command and its scripts.
func (d *Definition) addArrayVariables(p *parser, env map[string]any, text string, in Input) {
	submitsJob := callsOf([]string{p.command}, "sbatch") != nil
	if strings.Contains(text, "\n#SBATCH") && !submitsJob && d.jobVariables == nil && d.Request.ID != "" { // a retry has no ID
		p.warnf("#SBATCH lines are ignored; to apply them, add --sbatch-header")
	}

	if len(p.Ranges) > 0 || d.jobVariables != nil {
		d.Request.JobID = d.jobID
	}

	if len(p.Ranges) == 0 {
		hasIndex := env["SLURM_ARRAY_TASK_ID"] != nil || (in.getenv("SLURM_ARRAY_TASK_ID") != "" && in.staysInJob())
		if strings.Contains(text, "SLURM_ARRAY_TASK_ID") && !hasIndex && !submitsJob {
			p.warnf("SLURM_ARRAY_TASK_ID is not set; use --array, or --env 'SLURM_ARRAY_TASK_ID={#}'")
		}
		return
	}

	lowest, highest := p.Ranges[0].First, p.Ranges[0].First
	for _, r := range p.Ranges {
		lowest = min(lowest, r.First)
		highest = max(highest, r.First+int64(r.Count-1)*r.Step)
	}

	variables := map[string]any{
		batch.ArrayIDEnv:         d.jobID,
		"SLURM_ARRAY_TASK_ID":    placeholder.Template{Type: placeholder.String, Parts: []placeholder.Part{{Field: 1}}},
		"SLURM_ARRAY_TASK_COUNT": fmt.Sprint(p.Count),
		"SLURM_ARRAY_TASK_MIN":   fmt.Sprint(lowest),
		"SLURM_ARRAY_TASK_MAX":   fmt.Sprint(highest),
		"SLURM_ARRAY_TASK_STEP":  fmt.Sprint(p.Ranges[0].Step),
	}
	if in.getenv("SLURM_SUBMIT_DIR") == "" && in.Dir != "" {
		variables["SLURM_SUBMIT_DIR"] = in.Dir
	}

	for name, value := range variables {
		d.addImplicit(env, name, value)
	}
}

// addImplicit sets a variable unless --env does.
func (d *Definition) addImplicit(env map[string]any, name string, value any) {
	if env[name] == nil {
		env[name] = value
		d.implicit = append(d.implicit, name)
	}
}
