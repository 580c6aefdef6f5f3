//go:build python

// These tests require GDASK_PYTHON to point to a Python with the plugin's dependencies;
// see make interop.

package workerpython_test

import (
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/security"
)

// omitted matches the conformance cases that are slow or do not apply to a Python worker class.
const omitted = "TestConformance/^bench$|TestConformance/^lifecycle$/^cycles$|" +
	"TestConformance/^worker$/^(tasks|error|cancel|result|dependency|large)$"

func TestMain(m *testing.M) {
	if err := flag.Set("test.skip", omitted); err != nil {
		panic(err)
	}
	cluster.RunTests(m)
}

const plugin = "gdask-plugin-worker-warm"

// install creates a plugin directory as described in the plugin's docstring and returns
// its path.
func install(t *testing.T) string {
	t.Helper()

	python := os.Getenv("GDASK_PYTHON")
	dir := t.TempDir()
	t.Setenv("PATH", filepath.Dir(python)+string(os.PathListSeparator)+os.Getenv("PATH"))

	text, err := os.ReadFile(plugin)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, plugin), text, 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}

	out, err := exec.CommandContext(t.Context(), python, "-m", "grpc_tools.protoc", "-I", "../../sdk/proto", "--python_out="+dir, "--grpc_python_out="+dir,
		"gdask/plugin/v1/plugin.proto", "gdask/worker/v1/worker.proto").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

// Python's gRPC package wraps the same C core as the C++ and Ruby libraries.
func TestCCore_PluginStartsWithDefaults(t *testing.T) { startWorker(t, security.Options{}) }

func TestWorkers_GetClusterCertificates(t *testing.T) {
	certificates, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}
	startWorker(t, certificates)
}

func startWorker(t *testing.T, certificates security.Options) {
	t.Helper()

	settings := cluster.ClassSettings{Config: map[string]any{"modules": []any{"decimal"}}}
	client, err := gdask.NewClient(t.Context(), cluster.LocalOptions{
		WorkerClass: "warm",
		Workers:     1,
		Security:    certificates,
		Plugins: cluster.PluginSettings{
			Dirs:    []string{install(t)},
			Classes: map[string]cluster.ClassSettings{"warm": settings},
			Output:  io.Discard,
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	info, err := client.Admin().SchedulerInfo(t.Context())
	if workers, _ := info["workers"].(map[string]any); err != nil || len(workers) != 1 {
		t.Errorf("workers are %v, %v", info["workers"], err)
	}
}

// host is a script that starts the given plugin the way gdask does and prints the plugin's name.
const host = `
import datetime, os, ssl, subprocess, sys, tempfile
import grpc
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from gdask.plugin.v1 import plugin_pb2, plugin_pb2_grpc

key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.timezone.utc)
name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "localhost")])
certificate = (
    x509.CertificateBuilder().subject_name(name).issuer_name(name).public_key(key.public_key()).serial_number(1)
    .not_valid_before(now).not_valid_after(now + datetime.timedelta(days=1))
    .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True).sign(key, hashes.SHA256())
)
pem = certificate.public_bytes(serialization.Encoding.PEM)
private = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
with tempfile.TemporaryDirectory(dir="/tmp") as sockets:
    env = {"GDASK_PLUGIN": "worker", "PLUGIN_PROTOCOL_VERSIONS": "1", "PLUGIN_UNIX_SOCKET_DIR": sockets, "PLUGIN_CLIENT_CERT": pem.decode()}
    process = subprocess.Popen([sys.argv[1]], env=os.environ | env, stdout=subprocess.PIPE, text=True)
    _, _, _, socket, _, theirs = process.stdout.readline().strip().split("|")
    root = ssl.DER_cert_to_PEM_cert(__import__("base64").b64decode(theirs + "=" * (-len(theirs) % 4)))
    credentials = grpc.ssl_channel_credentials(root.encode(), private, pem)
    with grpc.secure_channel("unix:" + socket, credentials, [("grpc.ssl_target_name_override", "localhost")]) as channel:
        stub = plugin_pb2_grpc.PluginStub(channel)
        print(stub.Describe(plugin_pb2.DescribeRequest(), timeout=60, wait_for_ready=True).name)
        stub.Shutdown(plugin_pb2.ShutdownRequest(grace_ms=1000))
    process.wait(60)
`

func TestCCore_HostUsesGoPlugin(t *testing.T) {
	dir := install(t)
	plugin := conformance.Build(t, "../worker-minimal", "mycustom")
	cmd := exec.CommandContext(t.Context(), os.Getenv("GDASK_PYTHON"), "-c", host, plugin)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+dir)
	if out, err := cmd.CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != "mycustom" {
		t.Errorf("%v: %s", err, out)
	}
}

func TestConformance(t *testing.T) {
	conformance.Worker(t, conformance.Program{Path: filepath.Join(install(t), plugin)})
}
