package ssh

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/shellquote"
)

// Commands are sent as lines that a remote shell reads from the connection and evaluates.
// This keeps secrets off command lines and works with any login shell.

// remoteShell is the command that starts that shell. Its syntax is valid in every login shell.
const remoteShell = `exec /bin/sh -c 'while IFS= read -r line; do eval "$line"; done'`

// replyPrefix marks reply lines. Other lines come from the user's login scripts.
const replyPrefix = "gdask: "

// exitGraceSeconds is the number of seconds a job has to exit after the connection is lost. It is
// longer than a worker needs to shut down once it notices.
const exitGraceSeconds = 10

// readyQuery requests an empty reply to confirm the login. The first echo is needed because
// the login shell's output may not end in a newline.
const readyQuery = `echo; echo "gdask: "`

// platformQuery asks for the platform, such as "Linux x86_64".
const platformQuery = `echo "gdask: $(uname -s) $(uname -m)"`

// programs sets $directory to the user's program directory on the host, which on Linux is
// the store of package program. Jobs on the host remove old programs from it.
const programs = `directory="${XDG_CACHE_HOME:-$HOME/.cache}/gdask/programs"; `

// programQuery asks for the path of a completely copied program. The reply is "" if there is none.
func programQuery(id string, size int64) string {
	return programs + fmt.Sprintf(`file="$directory/%s"; if [ -x "$file" ] && [ $(wc -c <"$file") -eq %d ]; `+
		`then touch -c "$file"; else file=; fi; echo "gdask: $file"`, id, size)
}

// receiveProgram writes the rest of the input to a temporary file and renames it once it
// is complete. It removes nothing, since only the store's locks tell which files are in use.
func receiveProgram(id string, size int64) string {
	return programs + fmt.Sprintf(`umask 077; mkdir -p "$directory" && new="$directory/%s.$(uname -n).$$" && `+
		`if cat >"$new" && [ $(wc -c <"$new") -eq %d ] && chmod 500 "$new" && mv -f "$new" "$directory/%[1]s"; then `+
		`echo "gdask: received"; else rm -f "$new"; fi`, id, size)
}

// executableQuery asks for the path of a user-specified executable. The reply is "" if
// there is none.
func executableQuery(name string) string {
	return `file=$(command -v ` + quote(name) + `); [ -f "$file" ] && [ -x "$file" ] || file=; echo "gdask: $file"`
}

// startJob returns the command that starts a job's process. The shell replies with the
// process ID and later with the exit code, and keeps evaluating lines in between. The
// process's lifeline (see package lifeline) is a pipe from the subshell that reads the
// connection. When the connection closes or the process exits, the process group that
// sshd created for the session is killed.
func startJob(path string, pool clustermanager.Pool, j clustermanager.Job) (string, error) {
	variables := maps.Clone(pool.Env)
	if variables == nil {
		variables = map[string]string{}
	}
	maps.Copy(variables, j.Env)
	variables[process.LifelineEnv] = "3"

	var b strings.Builder
	b.WriteString(`newline=$(printf '\n.'); newline=${newline%.}; `)

	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if !variableName().MatchString(name) {
			return "", fmt.Errorf("invalid environment variable name %q in job %s; use only letters, digits and underscores",
				name, j.ID)
		}
		b.WriteString("export " + name + "=" + quote(variables[name]) + "; ")
	}

	fmt.Fprintf(&b, `{ while IFS= read -r line; do eval "$line"; done; exec >&-; sleep %d; kill -9 -$$ 2>/dev/null; } | `+
		`{ /bin/sh -c 'echo "gdask: $$"; exec "$0" "$@" 3<&0 </dev/null >&2' %s`, exitGraceSeconds, quote(path))
	for _, a := range pool.Command[1:] {
		b.WriteString(" " + quote(a))
	}

	b.WriteString(`; echo "gdask: $?"; kill -9 -$$ 2>/dev/null; }`)
	return b.String(), nil
}

var variableName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]*$`)

// quote quotes a string as a single shell word on one line. It relies on $newline
// containing a line break.
func quote(text string) string {
	return strings.ReplaceAll(shellquote.Quote(text), "\n", `'"$newline"'`)
}
