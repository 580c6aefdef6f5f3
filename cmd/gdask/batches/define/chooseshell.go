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

// shellCommand returns the command that runs s, given as one more argument.
func (f *Flags) shellCommand(d *Definition, s *script) []any {
	// A stored batch keeps its shell, whether or not either submission has named it.
	s.shell = f.shell.String()
	d.Request.IdentityAliases = map[string]string{"--shell": digest(shellUnnamed)}
	if s.shell == shellUnnamed {
		s.shell = shellBash
		d.Request.IdentityAliases["--shell"] = digest(shellBash)
	}

	if s.shell == shellBash {
		return []any{"bash", "--norc", "-c"} // under sshd, Bash would read .bashrc
	}
	return []any{"/bin/sh", "-c"}
}
