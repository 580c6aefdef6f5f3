//go:build unix

package command

import (
	"fmt"
	"os"
	"sync"

	"github.com/gdask/gdask/sdk/helper/lifeline"
)

// A guard is a shell that kills the sessions of running commands when this process exits, even
// if it is killed. The shell sleeps until then, and reads their IDs from an anonymous file
// with one fixed-width line per running command, so a command costs only two writes.
//
// A session's ID is known only once its command runs. Until it is recorded, and on systems
// without /bin/sh, only the parent-death signal of Linux applies, which does not reach the
// command's children. Closing that gap would take a second exec for every command.
type guard struct {
	once    sync.Once
	table   *os.File // nil if the shell did not start
	cleanup func()   // wakes the shell and waits for it

	mu    sync.Mutex
	lines int
	free  []int
}

// guardScript kills each leader's group, and then the other groups that /proc shows in those sessions.
const guardScript = `while read -r id; do [ -z "$id" ] || { kill -s KILL -- "-$id"; ids="$ids $id "; }; done <&3
[ -z "$ids" ] || for file in /proc/[0-9]*/stat; do
	read -r stat <"$file" || continue
	set -- ${stat##*) }
	[ -z "$4" ] || case $ids in *" $4 "*) kill -s KILL -- "-$3";; esac
done`

const blankLine = "           \n"

func (g *guard) start() {
	table, err := anonymousFile()
	if err != nil {
		return
	}

	g.cleanup, err = lifeline.StartCleanup("gdask-command-guard", guardScript, []*os.File{table})
	if err != nil {
		_ = table.Close()
		return
	}
	g.table = table
}

// reserve returns an unused line of the table.
func (g *guard) reserve() (line int) {
	g.once.Do(g.start)

	g.mu.Lock()
	defer g.mu.Unlock()

	if n := len(g.free); n > 0 {
		line = g.free[n-1]
		g.free = g.free[:n-1]
		return line
	}

	g.write(g.lines, []byte(blankLine)) // a hole would join two lines
	g.lines++
	return g.lines - 1
}

func (g *guard) set(line, group int) { g.write(line, fmt.Appendf(nil, "%*d", len(blankLine)-1, group)) }

func (g *guard) release(line int) {
	g.write(line, []byte(blankLine))
	g.mu.Lock()
	defer g.mu.Unlock()
	g.free = append(g.free, line)
}

func (g *guard) write(line int, text []byte) {
	if g.table != nil {
		_, _ = g.table.WriteAt(text, int64(line*len(blankLine))) // the command can run without a guard
	}
}

// close has the shell kill any remaining sessions, and waits for it to exit.
func (g *guard) close() {
	// Wait for a start that is in progress, and prevent a later one.
	g.once.Do(func() {})

	if g.cleanup != nil {
		g.cleanup()
		_ = g.table.Close()
	}
}

// unlinkedFile returns a temporary file without a name.
func unlinkedFile() (*os.File, error) {
	f, err := os.CreateTemp("", "gdask-commands-")
	if err == nil {
		_ = os.Remove(f.Name())
	}
	return f, err
}
