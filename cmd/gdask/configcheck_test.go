package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestConfigCheck_QueriesBatchSystem uses fake Slurm commands that respond like the real ones.
func TestConfigCheck_QueriesBatchSystem(t *testing.T) {
	programs := t.TempDir()
	for name, script := range map[string]string{
		"sbatch": "case \" $* \" in *mem-per-cpu*) echo 'sbatch: fatal: --mem and --mem-per-cpu are mutually exclusive.' >&2; exit 1;; esac",
		"sinfo":  "[ ! -e " + programs + "/down ] && echo 'main*|up|infinite'",
		"squeue": "exit 0",
	} {
		if err := os.WriteFile(filepath.Join(programs, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}

	t.Setenv("PATH", programs+":"+os.Getenv("PATH"))
	const file = "cluster: {manager: slurm, memory-limit: 1GiB}\nplugins: {cluster: {slurm: {config: {options: [OPTION]}}}}\n"
	command(t, environ(t), "config", "check", write(t, "good.yaml", strings.ReplaceAll(file, "OPTION", "--nice=3"))).want(t, exitOK, "valid")

	bad := write(t, "bad.yaml", strings.ReplaceAll(file, "OPTION", "--mem-per-cpu=2G"))
	command(t, environ(t), "config", "check", bad).want(t, exitFailed, "bad.yaml:1: cluster.manager", "mutually exclusive")

	if err := os.WriteFile(filepath.Join(programs, "down"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	command(t, environ(t), "config", "check", bad).want(t, exitOK, "valid", "mutually exclusive") // the cause is uncertain
}

func TestConfigCheck_InvalidEnvVars(t *testing.T) {
	for _, c := range []string{"check", "print"} {
		command(t, append(environ(t), "GDASK_N_WORKERS=3"), "config", c).want(t, exitFailed,
			"did you mean GDASK_CLUSTER__N_WORKERS?")
	}
}
