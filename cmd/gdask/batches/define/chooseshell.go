package define

import (
	"cmp"
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/gdask/gdask/core/config/flagvalue"
)

// The values of --shell. They are also its part of a batch's identity.
const (
	shellNone    = "false"
	shellUnnamed = "true"
	shellSh      = "sh"
	shellBash    = "bash"

	shellBashIfPresent = "bash if present" // only a result of guessShell
)

// shellFlag is --shell, which takes a shell's name or a boolean.
type shellFlag string

func (s *shellFlag) String() string { return cmp.Or(string(*s), shellNone) }
func (s *shellFlag) Type() string   { return "bool" } // so that help shows it without a required value
func (s *shellFlag) isSet() bool    { return s.String() != shellNone }

func (s *shellFlag) Set(text string) error {
	if name := strings.TrimPrefix(text, "/bin/"); name == shellSh || name == shellBash {
		*s = shellFlag(name)
		return nil
	}

	var on bool
	boolean := pflag.NewFlagSet("", pflag.ContinueOnError)
	flagvalue.BoolVar(boolean, &on, "shell", false, "")
	if boolean.Set("shell", text) != nil {
		return errors.New("must be bash or sh")
	}

	*s = shellFlag(strconv.FormatBool(on))
	return nil
}

// preferBash runs the script in $1 with Bash if the host has it. As under the host's sh, echo may
// interpret backslashes, aliases work, and sourcing a missing file is fatal.
const preferBash = `command -v bash >/dev/null || exec /bin/sh -c "$1"; ` +
	`exec bash --norc -O expand_aliases "$([ "$(echo "\t")" = "\t" ] && echo +O || echo -O)" xpg_echo -c ` +
	`"shopt -s inherit_errexit 2>/dev/null; trap '[[ \$BASH_COMMAND != .\ */* || -r \$_ ]] || exit 2' ERR; $1" /bin/sh`

// shellCommand returns the command that runs s, given as one more argument. files holds the scripts that s names.
func (f *Flags) shellCommand(d *Definition, s *script, in Input, env map[string]any, files string) []any {
	// Naming the shell that a plain --shell chooses, as its warning advises, must not make it another batch.
	s.shell = f.shell.String()
	switch guess := s.guessShell(in, env, files); s.shell {
	case shellUnnamed:
		s.shell = guess
		s.warnOfGuess(in, env)
		d.Request.IdentityAliases = map[string]string{"--shell": digest(guess)}
	case guess:
		d.Request.IdentityAliases = map[string]string{"--shell": digest(shellUnnamed)}
	}

	switch s.shell {
	case shellBash:
		return []any{"bash", "--norc", "-c"} // under sshd, Bash would read .bashrc
	case shellBashIfPresent:
		return []any{"/bin/sh", "-c", preferBash, "sh"}
	}
	return []any{"/bin/sh", "-c"}
}

func (s *script) warnOfGuess(in Input, env map[string]any) {
	if found := s.firstUncommon(in, env); found != "" {
		name := map[string]string{shellSh: "/bin/sh", shellBash: "Bash", shellBashIfPresent: "Bash if the host has it"}[s.shell]
		s.warnf("the script runs under %s, and shells may differ on %.40q; to choose, use --shell=bash or --shell=sh", name, found)
	}
}
