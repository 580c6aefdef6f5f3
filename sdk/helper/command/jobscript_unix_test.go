//go:build unix

package command

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestShellCommand_RecognizesOnlyShellsThatTakeAScript(t *testing.T) {
	for words, want := range map[string]string{
		"":                        "/bin/sh",
		"/bin/bash -l":            "/bin/bash --norc -l",
		"/usr/bin/env -S bash -e": "/usr/bin/env -S bash --norc -e",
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
		c := &Command{Spec: Spec{Args: []string{"python", path + ".cfg", path}, Env: map[string]string{ScriptPathEnv: path, ScriptEnv: "text"}}}
		remove, err := c.UseStoredScript()
		if err != nil {
			t.Fatal(err)
		}

		if text, _ := os.ReadFile(c.Args[2]); string(text) != "text" || filepath.Dir(c.Args[2]) != want || c.Args[1] != path+".cfg" {
			t.Errorf("got %q with %q", c.Args, text)
		}
		remove()
	}
}

func TestWatchRequeue_PassesOtherRequestsToSlurm(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "scontrol"), []byte("#!/bin/sh\necho Slurm $*"), 0o700); err != nil {
		t.Fatal(err)
	}

	var runner Runner
	defer runner.Close()

	for _, request := range []string{"requeue 40", "requeue 15_3", "show job 15_2", "requeue 15_2"} {
		var out strings.Builder
		c := &Command{Out: &out, Err: &out, Spec: Spec{Args: strings.Fields("scontrol " + request), Env: map[string]string{RequeuesEnv: "1"}}}
		c.Environment = []string{"PATH=" + dir + ":/usr/bin:/bin", "SLURM_JOB_ID=40", "SLURM_ARRAY_JOB_ID=15", "SLURM_ARRAY_TASK_ID=2"}
		remove, err := c.WatchRequeue(EncodeSubmitter([]string{"SLURM_JOB_ID=40"}))
		if err != nil {
			t.Fatal(err)
		}

		err = runner.Run(t.Context(), c)
		remove()
		if isOwn := request == "requeue 15_2"; errors.Is(err, errRequeued) != isOwn || (out.String() == "Slurm "+request+"\n") == isOwn {
			t.Errorf("%s: got %v and %q", request, err, out.String())
		}
	}
}
