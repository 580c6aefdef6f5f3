package define

import (
	"bytes"
	"fmt"
	"os"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

const (
	maxScriptWords = 32 // later words are rarely scripts, and each costs a file system access
	maxScriptBytes = 64 << 10
)

var (
	fileWord  = lazyregexp.New(`[^\s;&|<>()'"]+`)
	directive = lazyregexp.New(`(?m)^#SBATCH[ \t]+[^#\r\n]*`)
)

// readScripts returns the contents of the small text files that a command names.
func (f *Flags) readScripts(p *parser, in Input) string {
	in.Dir = in.path(in.expandHome(f.dir))

	var all []byte
	for i, word := range fileWord().FindAllString(p.command, maxScriptWords) {
		name := in.path(in.expandHome(os.Expand(word, in.getenv)))
		if data := readScript(name); data != nil {
			all = fmt.Appendf(all, "\n%s", data)
			isProgram := i == 0 && strings.Contains(word, "/")
			if isProgram && !bytes.HasPrefix(data, []byte("#!")) && parseScript(p, string(data)).needsBash() {
				p.warnf("%s has Bash syntax, but may run under /bin/sh; make #!/bin/bash its first line", word)
			}
		}
	}
	return string(all)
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
// them. text is the command and its scripts. Workers add SLURM_ARRAY_JOB_ID.
func (d *Definition) addArrayVariables(p *parser, env map[string]any, text string, in Input) {
	submitsJob := strings.Contains(d.Request.Command, "sbatch ")
	if lines := directive().FindAllString(text, -1); lines != nil && !submitsJob {
		options := strings.Fields(strings.ReplaceAll(strings.Join(lines, " "), "#SBATCH", ""))
		p.warnf("#SBATCH lines are ignored (%s); use flags such as --array, --threads, --memory, --time-limit, "+
			"--gpus, --partition and --stdout", strings.Join(options, " "))
	}

	if len(p.Ranges) == 0 {
		if strings.Contains(text, "SLURM_ARRAY_TASK_ID") && env["SLURM_ARRAY_TASK_ID"] == nil && !submitsJob {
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
		if env[name] == nil {
			env[name] = value
			d.implicit = append(d.implicit, name)
		}
	}
}
