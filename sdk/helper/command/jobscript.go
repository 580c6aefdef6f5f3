package command

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/shellquote"
)

// Like [GracePeriodEnv], these keys in Spec.Env stand for fields. Workers of earlier releases ignore them.
const (
	ScriptEnv     = "_GDASK_SCRIPT"      // the text to run instead of the file
	ScriptPathEnv = "_GDASK_SCRIPT_PATH" // that file, as Spec.Args names it
	NeedsFileEnv  = "_GDASK_NEEDS_FILE"  // not empty if the script may read Bash's call stack, which only a file has
	RequeuesEnv   = "_GDASK_REQUEUES"    // not empty if the command may call scontrol requeue
)

// evalScript runs the text from the environment, since other users can read a command line, and pkill -f would match it.
const evalScript = `eval "unset ` + ScriptEnv + `; ${` + ScriptEnv + `?}"`

// UseStoredScript makes the command run the text of [ScriptEnv], if it has one. Call remove after the command.
//
// A shell gets the text directly, so that $0 remains the file's path. Any other program gets a copy. That is next
// to the file if possible, where a script looks for its modules and data.
func (c *Command) UseStoredScript() (remove func(), err error) {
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

	shell := shellCommand(c.Args[:i])
	if shell != nil && c.Args[i] == path && c.Env[NeedsFileEnv] == "" {
		c.Args = slices.Concat(shell, []string{"-c", evalScript}, c.Args[i:])
		c.Environment = append(c.Environment, ScriptEnv+"="+text+"\n\nexit") // or an ERR trap would also fire for eval
		return func() {}, nil
	}

	// Bash 5 can set $0. The header precedes all commands, and using its line keeps the line numbers.
	if firstLine, _, _ := strings.Cut(text, "\n"); strings.Contains(firstLine, "bash") || slices.Contains(shell, "--norc") {
		text = strings.Replace(text, "\n#SBATCH", "\nBASH_ARGV0="+shellquote.Quote(path)+" #SBATCH", 1)
	}

	copied, err := copyScript(path, text)
	if err != nil {
		return nil, fmt.Errorf("cannot write a copy of %s: %w", path, err)
	}

	c.Args = slices.Clone(c.Args)
	c.Args[i] = strings.Replace(c.Args[i], path, copied, 1)
	return func() { _ = os.Remove(copied) }, nil // the script may have removed it
}

// startsShell matches the words before a script if they are a shell with options, as in a #! line. Another launcher
// might clear the environment. With -c or -s, a shell takes no script.
var startsShell = lazyregexp.New(`^((?:\S*/)?env (?:-S )?)?(?:\S*/)?(sh|bash|dash|ksh|zsh)( [-+]\w*[oO] \w+| [-+][^\Wcs]+| --\w+)*( --?)?$`)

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
	if m[4] != "" { // it would end the options
		words = words[:len(words)-1]
	}
	if m[2] == "bash" { // under sshd, bash -c would read .bashrc
		words = slices.Insert(words, strings.Count(m[1], " ")+1, "--norc")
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
