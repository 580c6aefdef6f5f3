package command

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/shellquote"
)

// A job script that runs on a worker has a job ID that no Slurm knows. Whatever it asked of Slurm would fail or reach another
// job, and most scripts would continue after that. So any call of Slurm fails the task.

// slurmPrograms get a stub at the start of the script's PATH.
var slurmPrograms = strings.Fields("srun sbatch salloc scancel scontrol squeue sinfo sacct sstat sattach sbcast sgather seff swait")

// stub records its name in a file, and kills the script before that can act on the failure.
const stub = "#!/bin/sh\necho \"${0##*/}\" >%s\nkill -s KILL 0\n"

// invalidConfig stops the real programs, if the script names them by their path. They quote it in their error.
const invalidConfig = "gdask runs this script without Slurm\n"

// The files in a script's private directory.
const (
	stubsDirectory = ".slurm"
	calledFile     = stubsDirectory + "/called"
	configFile     = stubsDirectory + "/slurm.conf"
)

// UseStoredScript makes the command run a copy of Spec.Script, if it has one. Call finish after the command.
func (c *Command) UseStoredScript() (finish func(), err error) {
	if c.Script == "" {
		return func() {}, nil
	}
	if c.ScriptArgument < 0 || c.ScriptArgument >= len(c.Args) {
		return nil, fmt.Errorf("script_argument is %d, but there are %d args", c.ScriptArgument, len(c.Args))
	}

	original := c.Args[c.ScriptArgument]
	dir, err := os.MkdirTemp("", "gdask-job-")
	if err != nil {
		return nil, fmt.Errorf("cannot write a copy of %s: %w", original, err)
	}

	finish = func() { _ = os.RemoveAll(dir) } // it is in the temporary directory
	path := filepath.Join(dir, filepath.Base(original))
	if err := cmp.Or(os.WriteFile(path, []byte(c.Script), 0o700), writeStubs(dir)); err != nil {
		finish()
		return nil, fmt.Errorf("cannot write a copy of %s: %w", original, err)
	}

	c.scriptDirectory = dir
	c.Args = slices.Clone(c.Args)
	c.Args[c.ScriptArgument] = path
	c.Environment = process.WithOverrides(c.Environment, map[string]string{
		"PATH":       filepath.Join(dir, stubsDirectory) + ":" + cmp.Or(toMap(c.Environment)["PATH"], defaultPath),
		"SLURM_CONF": filepath.Join(dir, configFile),
	})
	return finish, nil
}

func writeStubs(dir string) error {
	if err := os.Mkdir(filepath.Join(dir, stubsDirectory), 0o700); err != nil {
		return err
	}

	first := filepath.Join(dir, stubsDirectory, slurmPrograms[0])
	err := os.WriteFile(first, fmt.Appendf(nil, stub, shellquote.Quote(filepath.Join(dir, calledFile))), 0o700)
	for _, name := range slurmPrograms[1:] {
		err = cmp.Or(err, os.Symlink(first, filepath.Join(dir, stubsDirectory, name)))
	}

	config := filepath.Join(dir, configFile)
	return cmp.Or(err, os.WriteFile(config, []byte(invalidConfig), 0o600), os.Chtimes(config, unread, time.Time{}))
}

// unread is the access time of configFile until a program reads it.
var unread = time.Unix(1_000_000_000, 0)

// checkSlurmCalls returns an error if a job script has called Slurm.
func (c *Command) checkSlurmCalls(accessTime func(path string) time.Time) error {
	if c.scriptDirectory == "" {
		return nil
	}

	called, _ := os.ReadFile(filepath.Join(c.scriptDirectory, calledFile)) // most scripts leave none
	if len(called) == 0 && !accessTime(filepath.Join(c.scriptDirectory, configFile)).After(unread) {
		return nil
	}

	detail := fmt.Sprintf("the script called %s, but it is not a Slurm job here; submit it with --cluster slurm, or remove the call",
		cmp.Or(strings.TrimSpace(string(called)), "one of Slurm's commands"))
	_, _ = fmt.Fprintln(c.Err, "gdask:", detail)
	return &Error{ExitCode: 1, Status: "needs Slurm", Detail: shorten(detail)}
}
