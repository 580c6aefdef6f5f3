package define

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

const (
	maxNamedFiles  = 64      // each costs a file system access
	maxScriptBytes = 4 << 20 // Slurm's default limit
	maxOtherBytes  = 64 << 10
)

const scriptExtensions = `\.(sh|bash|zsh|slurm|sbatch|py|R|r|pl|rb|jl|js|m|lua|awk|sql|do)`

var (
	fileWord   = lazyregexp.New(`[^\s;&|<>()'"]+`)
	comment    = lazyregexp.New(`(?m)^\s*#.*|[ \t]#[ \t].*`)
	scriptPath = lazyregexp.New(scriptExtensions + `$`)

	// A file that follows one of these programs and their options is run rather than read.
	interpreter = lazyregexp.New(`(^|/)((ba|da|k|z)?sh|source|\.|python[\d.]*|Rscript|perl|julia)$`)
	launcher    = lazyregexp.New(`^(/.*/)?(srun|mpirun|env|time|timeout|nice|ionice|stdbuf|taskset|numactl|exec|nohup|uv|pixi|conda|run|do|then|else)$`)
	option      = lazyregexp.New(`^(-|\d|\w+=|pipefail$)`)

	// These find the scripts that a script names, and the Python modules that it may have next to it.
	namedScript = lazyregexp.New(`[\w$~{}./-]*` + scriptExtensions + `\b|\./[\w./-]+`)
	namedModule = lazyregexp.New(`(?m)^\s*(?:from +([\w.]+) +)?import +(\([^)]*|.*)| -m +([\w.]+)`)
	moduleName  = lazyregexp.New(`[\w.]+`)

	// These match where a script names a file that it writes, and where it only reads or mentions one.
	writtenFile = lazyregexp.New(`(?:>+|\btee(?: -a)?) *([^\s;&|]+)`)
	onlyMention = lazyregexp.New(`\b(echo|printf|e?grep|cp|mv|rm|wc|diff|ls|head|tail|touch) [^;&|(\n\x60]*`)
)

// namedFiles holds the text files that a command names, as they were when it was submitted.
type namedFiles struct {
	command string
	scripts map[string]string // by path; includes those that they name in turn
	run     []string          // paths of the scripts that the command itself runs
	others  map[string]string // by path; only small ones
	written []string          // paths that the command or its scripts redirect to
}

// readNamedFiles takes the text of a job script from stored, which may be nil, so that the file is read only once.
func (f *Flags) readNamedFiles(p *parser, args []string, stored *jobScript, in Input) *namedFiles {
	in.Dir = in.path(in.expandHome(f.dir))
	n := &namedFiles{command: p.command, scripts: map[string]string{}, others: map[string]string{}}

	var paths []string
	add := func(path string, isRun bool) (isScript bool) {
		if _, isKnown := n.scripts[path]; isKnown || len(paths) >= maxNamedFiles {
			return isKnown
		}

		data := readScript(path, isRun)
		if data != nil {
			n.scripts[path] = string(data)
			paths = append(paths, path)
		}
		return data != nil
	}

	if stored != nil && stored.path != "" {
		n.scripts[stored.path] = stored.text
		paths = append(paths, stored.path)
	}

	for _, arg := range args {
		if path := in.resolve(arg); strings.Contains(arg, " ") && len(arg) < 256 { // fileWord would split it
			add(path, false)
		}
	}

	for i, at := range fileWord().FindAllStringIndex(p.command, maxNamedFiles/2) {
		word := p.command[at[0]:at[1]]
		if text := in.function(word); text != "" {
			n.scripts[batch.FunctionPrefix+word] = text
			paths = append(paths, batch.FunctionPrefix+word)
		}

		path := in.resolve(word)
		if found, err := exec.LookPath(word); i == 0 && err == nil && !strings.Contains(word, "/") {
			path = found
		}
		if !in.isFile(path) || strings.HasSuffix(strings.TrimSpace(p.command[:at[0]]), ">") {
			continue
		}

		isRun := runsNextWord(p.command[:at[0]])
		isMentioned := func(span []int) bool { return span[0] < at[0] && at[0] < span[1] }
		isData := !isRun && slices.ContainsFunc(onlyMention().FindAllStringIndex(p.command, -1), isMentioned)
		switch isScript := !isData && add(path, isRun); {
		case isScript && isRun:
			n.run = append(n.run, path)
		case !isScript:
			n.others[path] = string(readText(path, maxOtherBytes))
		}

		if text := n.scripts[path]; i == 0 && text != "" && strings.Contains(word, "/") && !strings.HasPrefix(text, "#!") {
			if s := parseScript(p.probe(), text); s.err == nil && s.posixErr != nil {
				p.warnf("%s has Bash syntax, but may run under /bin/sh; make #!/bin/bash its first line", word)
			}
		}
	}

	if f.stdin != "" {
		n.others[f.stdin] = string(readText(in.resolve(f.stdin), maxOtherBytes))
	}

	follow := func(text, dir string) {
		text = comment().ReplaceAllString(text, "")
		for _, m := range writtenFile().FindAllStringSubmatch(text, maxNamedFiles) {
			n.written = append(n.written, in.resolve(strings.Trim(m[1], `'"`)))
		}

		text = writtenFile().ReplaceAllString(onlyMention().ReplaceAllString(text, ""), "")
		words := namedScript().FindAllString(text, maxNamedFiles)
		for _, word := range slices.Concat(words, moduleFiles(text)) {
			_ = slices.ContainsFunc(candidatePaths(word, dir, in), func(path string) bool { return add(path, false) })
		}
	}

	follow(p.command, in.Dir)
	for i := 0; i < len(paths); i++ { // follow adds more
		follow(n.scripts[paths[i]], filepath.Dir(paths[i]))
	}
	return n
}

// runsNextWord reports whether a file after the given start of a command line is run rather than read.
func runsNextWord(line string) bool {
	words := strings.Fields(strings.TrimRight(line[strings.LastIndexAny(line, ";&|(\n")+1:], `'"`))
	for i, word := range words {
		onlyChecks := word == "-n" && interpreter().MatchString(words[max(i-1, 0)])
		isPrefix := option().MatchString(word) || interpreter().MatchString(word) || launcher().MatchString(word)
		if onlyChecks || !isPrefix {
			return false
		}
	}
	return true
}

// moduleFiles returns the possible paths of the Python modules that a script imports or runs.
func moduleFiles(text string) (files []string) {
	for _, m := range namedModule().FindAllStringSubmatch(text, maxNamedFiles) {
		names := []string{m[1], m[3]}
		for _, name := range moduleName().FindAllString(m[2], maxNamedFiles) {
			names = append(names, m[1]+"."+name)
		}

		for _, name := range names {
			if path := strings.ReplaceAll(strings.Trim(name, "."), ".", "/"); path != "" {
				files = append(files, path+".py", path+"/__init__.py", path+"/__main__.py")
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(files)))
}

func (in Input) resolve(word string) string {
	return filepath.Clean(in.path(in.expandHome(os.Expand(word, in.getenv))))
}

// candidatePaths returns what a path in a script in dir may mean. Its start may be a variable that only the script sets, as
// in $SLURM_SUBMIT_DIR/lib/common.sh or $(dirname $0)/common.sh.
func candidatePaths(word, dir string, in Input) []string {
	paths := []string{in.resolve(word)}
	if strings.HasPrefix(word, "$") {
		_, word, _ = strings.Cut(word, "/")
	}
	return slices.Compact(append(paths, filepath.Join(in.Dir, word), filepath.Join(dir, word)))
}

// readScript returns the text of a file that is run, has a #! line or has a script's extension, and otherwise nil.
func readScript(path string, isRun bool) []byte {
	if isRun || scriptPath().MatchString(path) || bytes.HasPrefix(readStart(path), []byte("#!")) {
		return readText(path, maxScriptBytes)
	}
	return nil
}

// readStart returns the first bytes of a regular file, or nil. It spares reading programs and data.
func readStart(path string) []byte {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}

	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }()

	start := make([]byte, 512)
	n, _ := file.Read(start) // nothing is read on an error
	return start[:n]
}

// readText returns a file's content, or nil if it is binary, empty, too large or not a regular file.
func readText(path string, limit int64) []byte {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 || info.Size() > limit || bytes.IndexByte(readStart(path), 0) >= 0 {
		return nil
	}

	data, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	return data
}

func (n *namedFiles) digests() map[string]string {
	all := map[string]string{}
	for path, text := range n.scripts {
		if !slices.Contains(n.written, path) { // the batch itself changes it
			all[path] = digest(text)
		}
	}
	return all
}

// code returns the command and its scripts, without the lines that are comments.
func (n *namedFiles) code() string {
	parts := []string{n.command}
	for _, path := range slices.Sorted(maps.Keys(n.scripts)) {
		parts = append(parts, comment().ReplaceAllString(n.scripts[path], ""))
	}
	return strings.Join(parts, "\n")
}

// mention reports whether the command or one of its scripts has some text outside comments.
func (n *namedFiles) mention(text string) bool { return strings.Contains(n.code(), text) }

// CurrentScripts returns the digests of a batch's scripts as they are now. The text of its job script is stored, and stays.
// So do its functions, unless environ has them.
func CurrentScripts(digests map[string]string, jobScript string, environ []string) map[string]string {
	current := maps.Clone(digests)
	for path := range digests {
		if data := readText(path, maxScriptBytes); data != nil && path != jobScript {
			current[path] = digest(string(data))
		}

		name, isFunction := strings.CutPrefix(path, batch.FunctionPrefix)
		if text := (Input{Environ: environ}).function(name); isFunction && text != "" {
			current[path] = digest(text)
		}
	}
	return current
}
