package doctest_test

import (
	"context"
	"os"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

func TestSecurity_ProgramCertificates(t *testing.T) {
	t.Chdir(t.TempDir())
	o, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}

	c, err := cluster.Local(t.Context(), cluster.LocalOptions{WorkerClass: worker.Threadpool, Security: o})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	if err := connectWithCertificates(t.Context(), c.SchedulerAddress()); err == nil {
		t.Error("it connects without its certificates")
	}

	for path, text := range map[string]string{"cert.pem": o.Client.Cert + o.CAFile, "key.pem": o.Client.Key} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := connectWithCertificates(t.Context(), c.SchedulerAddress()); err != nil {
		t.Error(err)
	}
}

func connectWithCertificates(ctx context.Context, address string) error {
	client, err := gdask.NewClient(ctx, address, gdask.ClientOptions{Security: security.Options{
		CAFile: "cert.pem",
		Client: security.Certificate{Cert: "cert.pem", Key: "key.pem"},
	}})
	if err != nil {
		return err
	}
	return client.Close()
}
