//go:build unix

package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestCommand_Output(t *testing.T) {
	cmd := exec.Command("sh", "-c", "cat; echo careful >&2")
	cmd.Stdin = strings.NewReader("hello")
	if out, err := Output(t.Context(), cmd); err != nil || string(out) != "hello" {
		t.Errorf("got %q, %v", out, err)
	}
	if out, err := Output(t.Context(), exec.Command("sh", "-c", "echo so far; echo no room >&2; exit 3")); out != nil ||
		err == nil || err.Error() != "exit status 3: no room" {
		t.Errorf("got %q, %v", out, err)
	}
	if _, err := Output(t.Context(), exec.Command("/no/such/program")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}

// Killing a wrapper must also kill the program it wraps.
func TestCommand_KillsChildren(t *testing.T) {
	late := errors.New("no answer")
	for name, c := range map[string]struct {
		script string
		want   error
	}{
		"that hangs":      {"sleep 1000 & echo $! >&3; wait", late},
		"that ends first": {"sleep 1000 >/dev/null 2>&1 & echo $! >&3", nil},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)

			ours, theirs, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _, _ = ours.Close(), theirs.Close() }()

			cmd := exec.Command("sh", "-c", c.script)
			cmd.ExtraFiles = append(cmd.ExtraFiles, theirs)

			result := make(chan error, 1)
			go func() {
				_, err := Output(ctx, cmd)
				result <- err
			}()

			var child int
			if _, err := fmt.Fscan(ours, &child); err != nil {
				t.Fatal(err)
			}

			if c.want != nil {
				cancel(c.want)
			}
			if err := <-result; !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			awaitGrandchild(t, child)
		})
	}
}
