package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

// certificateFiles writes a role's certificate and key and returns their paths.
func certificateFiles(t *testing.T, dir string, role string, c security.Certificate) security.Certificate {
	t.Helper()

	paths := security.Certificate{Cert: filepath.Join(dir, role+".pem"), Key: filepath.Join(dir, role+".key")}
	for path, text := range map[string]string{paths.Cert: c.Cert, paths.Key: c.Key} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return paths
}

func TestCertificates_CommandsConnect(t *testing.T) {
	o, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	authority := certificateFiles(t, dir, "authority", security.Certificate{Cert: o.CAFile}).Cert
	start := func(role string, c security.Certificate, args ...string) *running {
		paths := certificateFiles(t, dir, role, c)
		return begin(t, environ(t), append(args, "--tls-ca-file", authority, "--tls-cert", paths.Cert, "--tls-key", paths.Key)...)
	}

	s := start("scheduler", o.Scheduler, "scheduler", "--port=0", "--dashboard-address=none")
	address := s.waitForOutput(t, "Scheduler at:")
	if !strings.HasPrefix(address, "tls://127.0.0.1:") {
		t.Fatalf("the scheduler is at %s", address)
	}

	w := start("worker", o.Worker, "worker", address, "--nthreads=1", "--memory-limit=0")
	w.waitForOutput(t, "Worker at:")

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	c, err := gdask.NewClient(ctx, address, gdask.ClientOptions{Security: o.ForClients()})
	if err != nil {
		t.Fatal(err)
	}

	f := double.Submit(c, 21)
	if got, err := f.Result(ctx); err != nil || got != 42 {
		t.Errorf("result %d, %v", got, err)
	}

	client := certificateFiles(t, dir, "client", o.Client)
	with := environ(t, "GDASK_DISTRIBUTED__COMM__TLS__CA_FILE="+authority,
		"GDASK_DISTRIBUTED__COMM__TLS__CLIENT__CERT="+client.Cert, "DASK_DISTRIBUTED__COMM__TLS__CLIENT__KEY="+client.Key)
	command(t, with, "explain", address, f.Key()).want(t, exitOK, "is in memory")

	command(t, environ(t), "explain", address, f.Key()).want(t, exitFailed, "set distributed.comm.tls.client.cert")
	if err := c.Close(); err != nil {
		t.Error(err)
	}

	t.Setenv("DASK_DISTRIBUTED__COMM__TLS__CA_FILE", authority) // configure clients the way Dask does
	t.Setenv("DASK_DISTRIBUTED__COMM__TLS__CLIENT__CERT", client.Cert)
	t.Setenv("DASK_DISTRIBUTED__COMM__TLS__CLIENT__KEY", client.Key)

	if c, err = gdask.NewClient(ctx, address); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}

	w.close(t)
	s.close(t)
}

// A user with a single certificate for all roles only has to pass it to the scheduler.
// The other commands need no TLS flags.
func TestCertificates_SingleCertificate(t *testing.T) {
	cert, key := ownAuthority(t)
	tls := []string{"--tls-ca-file", cert, "--tls-cert", cert, "--tls-key", key}
	for _, args := range [][]string{{"scheduler", "--port=0"}, {"--n-workers=1"}} {
		c := begin(t, environ(t), append(append(args, "--dashboard-address=none"), tls...)...)
		address := c.waitForOutput(t, "Scheduler at:")
		command(t, environ(t), "status", address).want(t, exitOK, address)
		command(t, environ(t), "env", address).want(t, exitOK, "export DASK_DISTRIBUTED__COMM__TLS__CLIENT__KEY='"+key+"'")
		c.close(t)
	}
}

// ownAuthority creates a self-signed certificate, like `openssl req -x509`, and returns
// the certificate and key paths.
func ownAuthority(t *testing.T) (cert, key string) {
	t.Helper()

	secret, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}

	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "cluster"},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
	}

	signed, err := x509.CreateCertificate(rand.Reader, template, template, secret.Public(), secret)
	if err != nil {
		t.Fatal(err)
	}

	encoded, err := x509.MarshalPKCS8PrivateKey(secret)
	if err != nil {
		t.Fatal(err)
	}

	paths := certificateFiles(t, t.TempDir(), "cluster", security.Certificate{
		Cert: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed})),
		Key:  string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded})),
	})
	return paths.Cert, paths.Key
}

func TestCertificates_CheckFindsForeignCA(t *testing.T) {
	o, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}

	other, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	authority := certificateFiles(t, dir, "authority", security.Certificate{Cert: other.CAFile})
	scheduler := certificateFiles(t, dir, "scheduler", o.Scheduler)
	worker := certificateFiles(t, dir, "worker", other.Worker)
	file := write(t, "cluster.yaml",
		fmt.Sprintf("distributed:\n  comm:\n    tls:\n      ca-file: %s\n      scheduler: {cert: %s, key: %s}\n      worker: {cert: %s, key: %s}\n",
			authority.Cert, scheduler.Cert, scheduler.Key, worker.Cert, worker.Key))
	for _, args := range [][]string{{"config", "check", file}, {"--config", file}} {
		command(t, environ(t), args...).want(t, exitFailed, file+":5: distributed.comm.tls.scheduler.cert",
			"is not signed by a CA in distributed.comm.tls.ca-file")
	}
}

func TestCertificates_RequiredForWorkers(t *testing.T) {
	command(t, environ(t, "GDASK_SECURITY=true"), "worker", "tls://127.0.0.1:1").
		want(t, exitFailed, "GDASK_SECURITY requires a scheduler with generated certificates", "--tls-cert")
}

// The scheduler file contains both worker and client certificates.
func TestCertificates_WorkersGetNoClientKey(t *testing.T) {
	o, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(t.TempDir(), "scheduler.json")
	if err := schedulerfile.Write(path, []byte(`{"address": "tls://127.0.0.1:1"}`), o); err != nil {
		t.Fatal(err)
	}

	s := new(settings.Settings)
	flags := workerCommandFlags{file: path}
	if _, err := flags.findScheduler(t.Context(), new(app), s, nil); err != nil {
		t.Fatal(err)
	}
	if got := s.Options.Worker.Security; got.Worker != o.Worker || got.Client.Key != "" {
		t.Errorf("got the certificates %v", got)
	}
}

// Temporary certificates are not stored in any file that the user knows about.
func TestCertificates_TemporaryFoundBySameUser(t *testing.T) {
	others, err := security.Temporary() // another cluster's certificates, set in the user's environment
	if err != nil {
		t.Fatal(err)
	}

	var variables []string
	for name, text := range map[string]string{
		"CA_FILE":      others.CAFile,
		"CLIENT__CERT": others.Client.Cert,
		"CLIENT__KEY":  others.Client.Key,
	} {
		name = "DASK_DISTRIBUTED__COMM__TLS__" + name
		t.Setenv(name, text) // for compute
		variables = append(variables, name+"="+text)
	}

	environ := func(more ...string) []string { return environ(t, append(more, variables...)...) }
	r := begin(t, environ("GDASK_SECURITY=true"),
		"--n-workers=1", "--threads-per-worker=1", "--dashboard-address=none", "--log-level=error")
	address := r.waitForOutput(t, "Scheduler at:")
	if !strings.HasPrefix(address, "tls://127.0.0.1:") {
		t.Errorf("the scheduler is at %s", address)
	}

	compute(t, address, 1)
	command(t, environ(), "programs", address).want(t, exitOK, "no programs")

	w := begin(t, environ(), "worker", address, "--nthreads=1", "--memory-limit=0")
	w.waitForOutput(t, "Worker at:")
	w.close(t)
	r.close(t)
}

// Programs that start a cluster without the gdask command, such as Python programs, get
// the same kind of certificates that --security generates.
func TestCertificates_ProgramStartedCluster(t *testing.T) {
	var o security.Options
	if err := json.Unmarshal([]byte(command(t, environ(t), "certificates").out), &o); err != nil {
		t.Fatal(err)
	}
	if !o.RequireEncryption {
		t.Error("the cluster would also accept readable connections")
	}

	for _, role := range []security.Role{security.Scheduler, security.Worker, security.Client} {
		if err := errors.Join(o.CheckCertificate(role), o.CheckAuthority(role)); err != nil {
			t.Error(err)
		}
	}
}
