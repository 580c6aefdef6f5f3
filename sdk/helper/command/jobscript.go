package command

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// Like [GracePeriodEnv], these keys in Spec.Env stand for fields.
const (
	ScriptEnv     = "_GDASK_SCRIPT"      // the text to run instead of the file
	ScriptPathEnv = "_GDASK_SCRIPT_PATH" // that file, as Spec.Args names it
	NeedsFileEnv  = "_GDASK_NEEDS_FILE"  // not empty if the script may read Bash's call stack, which only a file has
)

// settleTime is the age at which a script's file is trusted to stay as it is until its interpreter has read it. A loop
// that writes and submits one version after another replaces the file just as the previous task starts.
const settleTime = 1500 * time.Millisecond

var (
	startsProcesses = lazyregexp.New(`\b(multiprocessing|ProcessPoolExecutor)\b`)
	readsOwnName    = lazyregexp.New(`__file__|argv\[0\]`)
)

// UseStoredScript makes the command run the text of [ScriptEnv], if it has one. Call finish after the command.
//
// A shell gets the text directly, so that $0 remains the file's path. Other interpreters run the file itself while it has
// that text. What remains gets a copy. That is next to the file if possible, where a script looks for its modules and data.
func (c *Command) UseStoredScript(ctx context.Context) (finish func(), err error) {
	path := c.Env[ScriptPathEnv]
	i := slices.Index(c.Args, path)
	if i < 0 { // it is part of the command line of --shell
		i = slices.IndexFunc(c.Args, func(arg string) bool { return strings.Contains(arg, path) })
	}
	if path == "" || i < 0 {
		return func() {}, nil
	}

	text := c.Env[ScriptEnv]
	c.Environment = slices.DeleteFunc(c.Environment, func(entry string) bool { return strings.HasPrefix(entry, ScriptEnv+"=") })
	defer func() { c.scriptArgs = c.Args }()

	shell := shellCommand(c.Args[:i])
	if shell != nil && c.Args[i] == path && c.Env[NeedsFileEnv] == "" {
		c.passToShell(shell, text, c.Args[i:])
		return func() {}, nil
	}

	// After an edit, a shell would run a mix of two versions, because it reads its file as it goes. So would the new
	// processes of Python's multiprocessing, but its script's own name matters more if it asks for that.
	before, _, _ := strings.Cut(strings.Join(c.Args[:i+1], " "), path)
	interpreter, isNamed := interpreterOf(text, strings.Fields(before))
	rereads := isShell(interpreter) || (startsProcesses().MatchString(text) && !readsOwnName().MatchString(text))
	if !rereads && (isNamed || isExecutable(path)) {
		if c.hasSettled(ctx, path, text) {
			return func() { c.warnIfEdited(path, text) }, nil
		}
		c.Warn(filepath.Base(path) + " was edited after its submission, so the submitted text ran from a copy with another name")
	}

	// Bash 5 can set $0. The header precedes all commands, and using its line keeps the line numbers.
	if firstLine, _, _ := strings.Cut(text, "\n"); strings.Contains(firstLine, "bash") || isBash(shell) {
		text = strings.Replace(text, "\n#SBATCH", "\n"+c.restorePath(shell)+"BASH_ARGV0="+shellquote.Quote(path)+" #SBATCH", 1)
	}

	copied, err := copyScript(path, text)
	if err != nil {
		return nil, fmt.Errorf("cannot write a copy of %s: %w", path, err)
	}

	c.Args = slices.Clone(c.Args)
	c.Args[i] = strings.Replace(c.Args[i], path, copied, 1)
	return func() { _ = os.Remove(copied) }, nil // the script may have removed it
}

// passToShell makes a shell evaluate a script's text. That is in the environment, since other users can read a
// command line, and pkill -f would match it. args starts with the script's path.
func (c *Command) passToShell(shell []string, text string, args []string) {
	setup := "unset " + ScriptEnv + "; "
	start := ""
	if hasOption(shell, "x", "") { // the trace of eval would have the whole text
		start = "{ set +x; } 2>/dev/null; "
		setup += "set -x; "
	}

	// Without one of these endings, an ERR trap would fire a second time, for eval. Only exit reads the logout file.
	switch {
	case !readsStartupFiles(shell):
		text += "\n\nexit"
	case isBash(shell):
		text += "\n\n" + `eval "trap - ERR; (exit $?)"`
	}

	// Under sshd, bash -c would read .bashrc.
	if at := slices.IndexFunc(shell, isBashPath); at >= 0 && !hasOption(shell, "i", "") {
		shell = slices.Insert(shell, at+1, "--norc")
	}

	evaluate := start + c.restorePath(shell) + `eval "` + setup + "${" + ScriptEnv + `?}"`
	c.Args = slices.Concat(shell, []string{"-c", evaluate}, args)
	c.Environment = append(c.Environment, ScriptEnv+"="+text)
}

// restorePath returns the statement that puts the wrappers of Slurm's commands back after a shell's startup files, or "".
func (c *Command) restorePath(shell []string) string {
	if c.job == nil || c.job.pathStart == "" || !readsStartupFiles(shell) {
		return ""
	}
	return "PATH=" + shellquote.Quote(c.job.pathStart) + "$PATH; "
}

func readsStartupFiles(shell []string) bool {
	return hasOption(shell, "l", "--login") || hasOption(shell, "i", "")
}

// hasOption reports whether the words that start a shell have an option's letter or its long name.
func hasOption(shell []string, letter, long string) bool {
	return slices.ContainsFunc(shell, func(word string) bool {
		isShort := strings.HasPrefix(word, "-") && !strings.HasPrefix(word, "--")
		return word == long || (isShort && strings.Contains(word, letter))
	})
}

func isBash(shell []string) bool  { return slices.ContainsFunc(shell, isBashPath) }
func isBashPath(word string) bool { return filepath.Base(word) == "bash" }

// interpreterOf returns the program that reads a script, without its directory and version. isNamed reports whether
// it is among the words before the script. Otherwise those start a launcher, which executes the file.
func interpreterOf(text string, before []string) (interpreter string, isNamed bool) {
	name := func(word string) string { return strings.TrimRight(filepath.Base(word), "0123456789.") }
	isProgram := func(word string) bool { return name(word) != "env" && word[0] != '-' && !strings.Contains(word, "=") }

	firstLine, _, _ := strings.Cut(text, "\n")
	firstLine, hasInterpreter := strings.CutPrefix(firstLine, "#!")
	words := strings.Fields(firstLine)
	if at := slices.IndexFunc(words, isProgram); hasInterpreter && at >= 0 {
		// The line can have a launcher too, such as nice.
		at = max(at, slices.IndexFunc(words, func(word string) bool { return isProgram(word) && isShell(name(word)) }))
		interpreter = name(words[at])
		return interpreter, slices.ContainsFunc(before, func(word string) bool { return name(word) == interpreter })
	}

	for _, word := range slices.Backward(before) {
		if isProgram(word) {
			return name(word), true
		}
	}
	return "sh", false
}

func isShell(name string) bool { return strings.HasSuffix(name, "sh") }

func isExecutable(path string) bool {
	_, err := exec.LookPath(path)
	return err == nil
}

// hasSettled reports whether a file has the given text, once it is old enough.
func (c *Command) hasSettled(ctx context.Context, path, text string) bool {
	info, err := os.Stat(path)
	if err != nil || !hasText(path, text) {
		return false
	}

	age := time.Since(info.ModTime())
	if age.Abs() >= settleTime { // the clock of a file server may be ahead
		return true
	}

	if c.TimeLimit != nil {
		c.TimeLimit.PauseTimeLimit()
		defer c.TimeLimit.ResumeTimeLimit()
	}
	_ = wait.Sleep(ctx, settleTime-max(age, 0)) // Runner.Run checks the context
	return hasText(path, text)
}

// warnIfEdited is for a script that has run from its own file.
func (c *Command) warnIfEdited(path, text string) {
	if !hasText(path, text) {
		c.Warn(filepath.Base(path) + " changed while it ran, so check its results: R reads a script as it goes, and Python's new processes " +
			"read it again; to be safe, submit a copy that you do not edit")
	}
}

func hasText(path, text string) bool {
	data, err := os.ReadFile(path)
	return err == nil && string(data) == text
}

// startsShell matches the words before a script if they are a shell with options, as in a #! line. Another launcher
// might clear the environment. With -c or -s, a shell takes no script.
var startsShell = lazyregexp.New(`^(?:(?:\S*/)?env (?:-S )?)?(?:\S*/)?(?:sh|bash|dash|ksh|zsh)(?: [-+]\w*[oO] \w+| [-+][^\Wcs]+| --\w+)*( --?)?$`)

// shellCommand returns the words to put before -c, or nil if the words before a script do not start a shell.
func shellCommand(words []string) []string {
	if len(words) == 0 { // the script has no #! line
		return []string{"/bin/sh"}
	}

	m := startsShell().FindStringSubmatch(strings.Join(words, " "))
	if m == nil {
		return nil
	}

	words = slices.Clone(words)
	if m[1] != "" { // it would end the options
		words = words[:len(words)-1]
	}
	return words
}

func copyScript(path, text string) (name string, err error) {
	pattern := ".gdask-*-" + strings.ReplaceAll(filepath.Base(path), "*", "_")
	for _, dir := range []string{filepath.Dir(path), os.TempDir()} {
		var file *os.File
		if file, err = os.CreateTemp(dir, pattern); err != nil {
			continue
		}

		_, writeErr := file.WriteString(text)
		if err = cmp.Or(writeErr, file.Chmod(0o700), file.Close()); err == nil {
			return file.Name(), nil
		}
		_ = os.Remove(file.Name()) // the first error matters
	}
	return "", err
}
