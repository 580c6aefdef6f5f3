package security

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
)

func TestKeptTemporary_ReadsVersion1(t *testing.T) {
	sample, err := os.ReadFile("testdata/certificates-v1.json")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "certificates.json")
	if err := os.WriteFile(path, sample, 0o600); err != nil {
		t.Fatal(err)
	}

	// On the fake clock, the sample never expires.
	synctest.Test(t, func(t *testing.T) {
		o, renewed, err := KeptTemporary(path)
		if err != nil || renewed != nil {
			t.Fatal(err, renewed)
		}

		if !o.RequireEncryption {
			t.Error("encryption is not required")
		}
		for _, c := range []Certificate{o.Scheduler, o.Worker, o.Client} {
			if _, err := tls.X509KeyPair([]byte(c.Cert), []byte(c.Key)); err != nil {
				t.Error(err)
			}
		}
	})
}
