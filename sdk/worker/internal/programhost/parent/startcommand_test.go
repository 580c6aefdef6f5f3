package parent

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
)

// Otherwise ps would show the ID under which the executable is stored.
func TestStartCommand_ProcessName(t *testing.T) {
	if got := call(t, newPrograms(t, Settings{}), "a", "name"); got[0] != "fake" {
		t.Errorf("the process is named %q", got)
	}
}

func TestStartCommand_ClassOverride(t *testing.T) {
	env, err := exec.LookPath("env")
	if err != nil {
		t.Fatal(err)
	}

	for name, change := range map[string]func(*exec.Cmd) error{
		"variable": func(c *exec.Cmd) error {
			c.Env = append(c.Env, "TEST_DEVICE=gpu 1")
			return nil
		},
		"command": func(c *exec.Cmd) error {
			c.Path = env
			c.Args = append([]string{"env", "TEST_DEVICE=gpu 1"}, c.Args...)
			return nil
		},
	} {
		p := newPrograms(t, Settings{Command: change})
		if got := call(t, p, "a", "variable TEST_DEVICE"); got[0] != "gpu 1" {
			t.Errorf("%s: the program has %q", name, got)
		}
	}

	for want, change := range map[string]func(*exec.Cmd) error{
		"no device is free": func(*exec.Cmd) error { return errors.New("no device is free") },
		"panic: oh":         func(*exec.Cmd) error { panic("oh") },
		"set cmd.Dir": func(c *exec.Cmd) error {
			c.Dir = "/"
			return nil
		},
		"no-such-command": func(c *exec.Cmd) error {
			*c = *exec.Command("no-such-command", c.Args...)
			return nil
		},
	} {
		p := newPrograms(t, Settings{Command: change})
		if _, err := p.Borrow(t.Context(), "a", nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
