package interpreter

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// clientPython is the part of a manifest that describes the client's Python. It is written by
// gdask/_code/installedpackages.py. Directories are relative to the unpacked packages.
type clientPython struct {
	Version string `json:"version"` // such as 3.11; the only field for send="code"

	OS       string `json:"os"`
	Arch     string `json:"arch"`
	Libc     string `json:"libc"`      // glibc or musl, on Linux
	Glibc    string `json:"glibc"`     // the oldest version that the packages run on
	GlibcFor string `json:"glibc_for"` // the package that needs that version

	Name    string   `json:"name"`    // of the executable and the library directory, such as python3.11
	ABI     string   `json:"abi"`     // the suffix of extension modules
	Modules []string `json:"modules"` // the optional parts of the standard library that the client has

	Sites []string `json:"sites"` // site directories
	Path  []string `json:"path"`  // the entries of sys.path that are in them

	Interpreter *sentInterpreter `json:"interpreter"` // nil unless there are interpreter layers
	Conda       *condaPrefix     `json:"conda"`       // if set, the packages include the interpreter
}

// sentInterpreter describes the interpreter layers.
type sentInterpreter struct {
	Glibc        string   `json:"glibc"`
	Certificates []string `json:"certificates"` // where its OpenSSL looks for certificate authorities
}

// sendCodeHint ends the errors for an environment that cannot run on a host.
const sendCodeHint = `install the packages on the workers and use send="code"`

// chooseInterpreter returns the path of an interpreter of this host that can replace the
// client's, or "" to use the sent one. It fails if the client's packages cannot run here.
func (c *clientPython) chooseInterpreter(ctx context.Context, env []string) (string, error) {
	if c.OS != runtime.GOOS || c.Arch != runtime.GOARCH {
		return "", fmt.Errorf("the client's packages are for %s/%s, but this worker runs on %s/%s; %s",
			c.OS, c.Arch, runtime.GOOS, runtime.GOARCH, sendCodeHint)
	}
	if c.Conda != nil {
		return "", c.checkLibc(hostGlibc())
	}

	if own, ok := c.findHostPython(ctx, env); ok {
		return own.Executable, c.checkLibc(own.Glibc)
	}
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}

	glibc := hostGlibc()
	return "", cmp.Or(c.checkLibc(glibc), c.checkSentInterpreter(glibc))
}

// checkLibc returns an error unless the client's packages run on a host with the given glibc
// version, which is empty for another C library.
func (c *clientPython) checkLibc(glibc string) error {
	switch {
	case c.Libc == "glibc" && glibc == "":
		return fmt.Errorf("the client's packages need glibc, but this worker's host has another C library; %s", sendCodeHint)
	case c.Libc == "musl" && glibc != "":
		return fmt.Errorf("the client's packages need musl, but this worker's host has glibc %s; %s", glibc, sendCodeHint)
	case isBefore(glibc, c.Glibc):
		return fmt.Errorf("the client's package %s needs glibc %s, but this worker's host has %s; %s",
			c.GlibcFor, c.Glibc, glibc, sendCodeHint)
	}
	return nil
}

// checkSentInterpreter returns an error unless the client sent an interpreter that runs with
// the given glibc version.
func (c *clientPython) checkSentInterpreter(glibc string) error {
	var problem string
	switch {
	case c.Interpreter == nil:
		problem = "can be sent only from Linux with glibc"
	case isBefore(glibc, c.Interpreter.Glibc):
		problem = fmt.Sprintf("needs glibc %s, but the host has %s", c.Interpreter.Glibc, glibc)
	default:
		return nil
	}

	return fmt.Errorf("this worker has no complete Python %s, and the client's interpreter %s; install %s on the workers, or %s",
		c.Version, problem, c.Name, sendCodeHint)
}

// hostPython is an interpreter that is installed on this host.
type hostPython struct {
	Executable string `json:"executable"` // outside any virtual environment
	Glibc      string `json:"glibc"`
}

// probeScript describes the interpreter. It fails unless that has the given version, ABI and modules.
const probeScript = `
import importlib.util, json, os, sys, sysconfig
name, version, abi = sys.argv[1:4]
if "%d.%d" % sys.version_info[:2] != version or sysconfig.get_config_var("EXT_SUFFIX") != abi:
    sys.exit(1)
for module in sys.argv[4:]:
    if importlib.util.find_spec(module).origin.endswith(".so"):
        importlib.import_module(module)  # its shared libraries may be missing
try:
    glibc = os.confstr("CS_GNU_LIBC_VERSION").split()[1]
except (AttributeError, OSError, ValueError):
    glibc = ""
installed = os.path.join(sys.base_exec_prefix, "bin", name)
executable = os.path.realpath(installed if os.path.exists(installed) else sys.executable)
print("\n" + json.dumps({"executable": executable, "glibc": glibc}))
`

// findHostPython returns an interpreter of this host that can replace the client's.
func (c *clientPython) findHostPython(ctx context.Context, env []string) (hostPython, bool) {
	candidates := append([]string{c.Name, "python3", "python"}, ownEnvironment(env)...)
	if selected := cmp.Or(lookup(env, PythonEnv), os.Getenv(PythonEnv)); selected != "" {
		candidates = append([]string{selected}, candidates...)
	}

	for _, candidate := range candidates {
		python, ok := c.probe(ctx, candidate, env)
		if ok && !isSameFile(candidate, python.Executable) {
			// A wrapper script may have set variables without which the interpreter does not start.
			python, ok = c.probe(ctx, python.Executable, env)
		}
		if ok {
			return python, true
		}
	}
	return hostPython{}, false
}

func (c *clientPython) probe(ctx context.Context, command string, env []string) (python hostPython, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()

	args := append([]string{"-I", "-S", "-c", probeScript, c.Name, c.Version, c.ABI}, c.Modules...)
	cmd := exec.CommandContext(ctx, command, args...)
	cmd.Env = env
	cmd.WaitDelay = time.Second

	out, err := cmd.Output()
	if err != nil {
		return hostPython{}, false
	}

	err = json.Unmarshal([]byte(lastLine(string(out))), &python)
	return python, err == nil && python.Executable != ""
}

func isSameFile(command, path string) bool {
	found, _ := exec.LookPath(command)
	resolved, err := filepath.EvalSymlinks(found)
	return err == nil && resolved == path
}

// glibcBanner matches the version in the text that glibc prints when it is run.
var glibcBanner = lazyregexp.New(`GNU C Library [^\n]* version (\d+\.\d+)`)

// hostGlibc returns the version of the glibc beside this host's dynamic loader, or "" if there
// is none. This executable is static, and the host may have no tools to ask.
func hostGlibc() string {
	loaders, _ := filepath.Glob("/lib*/ld-linux*.so.*") // the pattern is valid
	for _, loader := range loaders {
		resolved, err := filepath.EvalSymlinks(loader)
		if err != nil {
			continue
		}

		library, _ := os.ReadFile(filepath.Join(filepath.Dir(resolved), "libc.so.6")) // no match if it is missing
		if match := glibcBanner().FindSubmatch(library); match != nil {
			return string(match[1])
		}
	}
	return ""
}

// hostCertificates returns this host's bundle of certificate authorities if the sent OpenSSL
// would not find it, as when the client runs another Linux distribution.
func (s *sentInterpreter) hostCertificates() string {
	if slices.ContainsFunc(s.Certificates, exists) {
		return ""
	}

	for _, path := range []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"} {
		if exists(path) {
			return path
		}
	}
	return ""
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// isBefore reports whether one major.minor version is older than another. It is false if either is empty.
func isBefore(version, other string) bool {
	var major, minor, otherMajor, otherMinor int
	_, err := fmt.Sscanf(version+" "+other, "%d.%d %d.%d", &major, &minor, &otherMajor, &otherMinor)
	return err == nil && cmp.Or(cmp.Compare(major, otherMajor), cmp.Compare(minor, otherMinor)) < 0
}

// lookup returns the value of an environment variable in env, where the last one takes precedence.
func lookup(env []string, name string) string {
	for _, entry := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}
