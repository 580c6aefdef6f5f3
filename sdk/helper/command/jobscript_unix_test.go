//go:build unix

package command

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestShellCommand_RecognizesOnlyShellsThatTakeAScript(t *testing.T) {
	for words, want := range map[string]string{
		"":                        "/bin/sh",
		"/bin/bash -l":            "/bin/bash -l",
		"/usr/bin/env -S bash -e": "/usr/bin/env -S bash -e",
		"sh -euo pipefail --":     "sh -euo pipefail",
		"bash -ec":                "",
		"env -i bash":             "",
		"srun bash":               "",
		"/usr/bin/env python3":    "",
		"/bin/tcsh":               "",
	} {
		if got := strings.Join(shellCommand(strings.Fields(words)), " "); got != want {
			t.Errorf("%q: got %q, want %q", words, got, want)
		}
	}
}

func TestUseStoredScript_CopiesNextToTheFileIfItCan(t *testing.T) {
	dir := t.TempDir()
	for path, want := range map[string]string{dir + "/job.py": dir, dir + "/removed/job.py": filepath.Clean(os.TempDir())} {
		c := &Command{Err: io.Discard, Args: []string{"python", path + ".cfg", path}, Env: map[string]string{ScriptPathEnv: path, ScriptEnv: "text"}}
		remove, err := c.UseStoredScript(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		if text, _ := os.ReadFile(c.Args[2]); string(text) != "text" || filepath.Dir(c.Args[2]) != want || c.Args[1] != path+".cfg" {
			t.Errorf("got %q with %q", c.Args, text)
		}
		remove()
	}
}

func TestUseStoredScript_RunsUneditedFileUnlessAShellReadsIt(t *testing.T) {
	for _, c := range []struct {
		command, text string
		isCopied      bool
	}{
		{command: "/usr/bin/env python3 FILE", text: "#!/usr/bin/env python3\n"},
		{command: "python3.12 -u FILE", text: "#!/usr/bin/env -S A=1 python\n"},
		{command: "Rscript --vanilla FILE", text: "#SBATCH -J x\n"},
		{command: "python FILE", text: "import multiprocessing; print(__file__)\n"},
		{command: "python FILE", text: "import multiprocessing\n", isCopied: true},
		{command: "srun FILE", text: "#!/usr/bin/perl\n", isCopied: true}, // the file is not executable
		{command: "nice bash FILE", text: "#SBATCH -J x\n", isCopied: true},
		{command: "/usr/bin/env -S nice bash FILE", text: "#!/usr/bin/env -S nice bash\n", isCopied: true},
		{command: "/bin/tcsh FILE", text: "#!/bin/tcsh\n", isCopied: true},
	} {
		cmd, path := storedCommand(t, c.command, c.text)
		finish, err := cmd.UseStoredScript(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		finish()

		if isCopied := cmd.Args[len(cmd.Args)-1] != path; isCopied != c.isCopied || cmd.Report.Warning != "" {
			t.Errorf("%s: got %q and the warning %q", c.command, cmd.Args, cmd.Report.Warning)
		}
	}
}

// storedCommand returns a command in which FILE is an old file that has its stored text.
func storedCommand(t *testing.T, line, text string) (c *Command, path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "job")
	if err := errors.Join(os.WriteFile(path, []byte(text), 0o600), os.Chtimes(path, time.Time{}, time.Now().Add(-time.Hour))); err != nil {
		t.Fatal(err)
	}

	spec := Spec{Args: strings.Fields(strings.ReplaceAll(line, "FILE", path)), Env: map[string]string{ScriptPathEnv: path, ScriptEnv: text}}
	return &Command{Spec: spec, Out: io.Discard, Err: io.Discard}, path
}

// onPause is a time limit that tells when it is paused.
type onPause func()

func (f onPause) PauseTimeLimit() { f() }
func (onPause) ResumeTimeLimit()  {}

func TestUseStoredScript_NoticesEditsAroundTheStart(t *testing.T) {
	for _, isEarly := range []bool{true, false} {
		c, path := storedCommand(t, "python FILE", "old")
		edit := func() { _ = os.WriteFile(path, []byte("new"), 0o600) }

		want := "job changed while it ran"
		if isEarly { // a loop rewrites the file while the task waits for it to settle
			_ = os.Chtimes(path, time.Time{}, time.Now())
			c.TimeLimit = onPause(edit)
			want = "job was edited after its submission"
		}

		finish, err := c.UseStoredScript(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		text, _ := os.ReadFile(c.Args[1])
		edit()
		finish()

		if string(text) != "old" || !strings.HasPrefix(c.Report.Warning, want) {
			t.Errorf("ran %q with the warning %q, want %q", text, c.Report.Warning, want)
		}
	}
}

func TestUseStoredScript_ReadsTheStartupFilesOfAScript(t *testing.T) {
	var runner Runner
	defer runner.Close()

	home := t.TempDir()
	for _, name := range []string{".bashrc", ".bash_profile", ".bash_logout"} {
		if err := os.WriteFile(filepath.Join(home, name), []byte("echo "+name), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for _, flags := range []string{"", "-i", "-l", "--login", "-il", "-u"} {
		c, _ := storedCommand(t, "bash "+flags+" FILE", "trap 'echo trap' ERR; echo script; (exit 3)")
		c.Environment = []string{"HOME=" + home, "PATH=" + os.Getenv("PATH"), "SSH_CLIENT=host"}

		direct := exec.CommandContext(t.Context(), c.Args[0], c.Args[1:]...)
		direct.Env = c.Environment
		direct.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // an interactive shell would take the terminal
		want, _ := direct.Output()

		var got strings.Builder
		c.Out = &got
		if _, err := c.UseStoredScript(t.Context()); err != nil {
			t.Fatal(err)
		}
		if e, _ := errors.AsType[*Error](runner.Run(t.Context(), c)); e == nil || e.ExitCode != 3 || got.String() != string(want) {
			t.Errorf("bash %s: got %q and %v, want %q and exit code 3", flags, got.String(), e, want)
		}
	}
}
