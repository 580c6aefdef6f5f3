package main

import (
	"os"
	"path/filepath"
	"testing"
)

// TestDaskConfig_NeverBlocksStart uses invalid values that are only detected
// at startup.
func TestDaskConfig_NeverBlocksStart(t *testing.T) {
	const certificates = "distributed: {comm: {tls: {ca-file: /missing.pem, scheduler: {cert: /missing.pem}, worker: {cert: /missing.pem}}}}"
	start := func(file string, flags ...string) result {
		env := environ(t)
		directory := t.TempDir()
		if err := os.WriteFile(filepath.Join(directory, "distributed.yaml"), []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		return command(t, append(env, "DASK_CONFIG="+directory),
			append(append([]string{"run", "--n-workers=1", "--no-dashboard"}, flags...), "--", "echo", "it runs")...)
	}

	for file, warning := range map[string]string{
		certificates: "ca-file",
		"distributed: {worker: {preload: [a_python_module]}}": "distributed.worker.preload",
		"distributed: {comm: {default-scheme: ucx}}":          "distributed.comm.default-scheme",
		"distributed: {comm: {require-encryption: true}}":     "distributed.comm.require-encryption",
		"temporary-directory: /proc/missing":                  "temporary-directory",
	} {
		start(file).want(t, exitOK, "it runs", "ignoring values in Dask's configuration: ", warning)
	}

	start(certificates, "--host=0.0.0.0").want(t, exitFailed, "/missing.pem") // never drop encryption on a public address
}
