//go:build python && linux

package interpreter

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/program/environment"
)

// specScript installs modules in two site directories, and prints the spec. The virtual
// environment has no Dask, so it bypasses the package's __init__.py.
const specScript = `
import json, pathlib, site, sys, sysconfig, types
source, work = map(pathlib.Path, sys.argv[1:])
first, second = pathlib.Path(sysconfig.get_path("purelib")), work / "user" / "site-packages"
second.mkdir(parents=True)
for path in (first / "both.py", first / "mine.py", second / "both.py", second / "only.py", work / "mine.py"):
    path.write_text(f"WHERE = {path.parent.parent.name!r}")
(second / "tool.py").write_text("class cli:\n    def main():\n        import mine\n        print(mine.__file__)\n        return 3")
(second / "tool-1.dist-info").mkdir()
(second / "tool-1.dist-info" / "entry_points.txt").write_text("[console_scripts]\nmy-tool = tool:cli.main [extra]\n[other]\nno = tool:cli")
(second / "started.py").write_text("calls = []\ndef run(): calls.append(1)")
(first / "a.pth").write_text("import started; started.imported = True")
(second / "b.start").write_text("started:run")
sys.path.insert(sys.path.index(str(first)), str(second))

sys.modules["gdask"] = types.ModuleType("gdask")
sys.modules["gdask"].__path__ = [str(source)]
from gdask._code import installedpackages
python, layers = installedpackages.describe("environment")
layers.append({"name": "code", "role": "code", "files": [["0/mine.py", str(work / "mine.py")]]})
print(json.dumps({"send": "environment", "python": python, "path": ["0"], "layers": layers}))
`

// taskScript checks what a task would see, and prints the interpreter's prefix.
const taskScript = `
import ctypes, importlib.util, multiprocessing, os, shutil, sqlite3, ssl, subprocess, sys
import both, only, started
assert started.imported and started.calls == [1] * (sys.version_info >= (3, 15)), started.calls
assert both.WHERE == "user", both
assert not importlib.util.find_spec("dask") and not importlib.util.find_spec("of_worker")
assert subprocess.check_output(["/bin/sh", "-c", "echo $LD_LIBRARY_PATH,$PYTHONHOME"]) == b"/of/worker,\n"
subprocess.run([sys.executable, "-c", "import mine, only, ssl"], check=True)
assert not sys.dont_write_bytecode and not shutil.which("no")
tool = subprocess.run(["my-tool"], stdout=subprocess.PIPE, text=True)
assert tool.returncode == 3 and tool.stdout.endswith("/0/mine.py\n"), tool
subprocess.run(["python", "-c", "import only"], check=True)
with multiprocessing.get_context("spawn").Pool(1) as pool:
    assert pool.apply(eval, ["__import__('only').WHERE"]) == "user"
print(sys.base_prefix)
`

func TestOpenEnvironment_OwnAndSentInterpreter(t *testing.T) {
	work := t.TempDir()
	python, err := Find(t.Context(), "", "key", os.Environ())
	if err != nil {
		t.Fatal(err)
	}

	run := func(env []string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Env = env
		cmd.Stderr = t.Output()

		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		return string(out)
	}

	run(nil, python, "-m", "venv", "--without-pip", work+"/venv")
	described := run(nil, work+"/venv/bin/python", "-I", "-B", "-c", specScript, "../gdask", work)
	isConda := strings.Contains(described, `"conda": {`) // its interpreter is one of the packages

	spec := new(environment.Spec)
	if err := json.Unmarshal([]byte(described), spec); err != nil {
		t.Fatal(err)
	}
	fetcher := &delivery.Fetcher{Store: program.StoreOptions{Directory: filepath.Join(work, "it's a store")}, Logger: hclog.NewNullLogger()}
	packed, err := environment.Pack(t.Context(), fetcher.Store, spec, nil)
	if err != nil {
		t.Fatal(err)
	}

	os.WriteFile(work+"/of_worker.py", nil, 0o644)
	env := []string{"PYTHONPATH=" + work, "PYTHONHOME=/of/worker", "LD_LIBRARY_PATH=/of/worker", "PYTHONDONTWRITEBYTECODE=1"}
	t.Setenv("PATH", work)

	for _, own := range []string{python, ""} {
		t.Setenv(PythonEnv, own)

		var usesSent bool
		e, err := openManifest(t.Context(), packed.Manifest, env, func(role environment.Role, o environment.UnpackOptions) (*environment.Directory, error) {
			usesSent = usesSent || role == environment.Interpreter
			return environment.Unpack(t.Context(), fetcher, packed.Manifest.LayersOf(role), o)
		})
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()

		prefix := run(e.Variables(env), e.Python, "-c", taskScript)
		wantSent := own == "" && !isConda
		if usesSent != wantSent || strings.HasPrefix(prefix, fetcher.Store.Directory) != (wantSent || isConda) {
			t.Errorf("with own Python %q: unpacked the interpreter: %t, and ran in %s", own, usesSent, prefix)
		}
	}
}
