package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/process"
)

var (
	errNoProgram = errors.New("kubectl not found; install it or add its directory to PATH")
	errNoCluster = errors.New("kubectl has no cluster configured; set KUBECONFIG, or context in the kubernetes manager's " +
		"configuration, so that \"kubectl get pods\" works")
)

// builtinDefaults undoes the defaults of a user's kuberc that change what a command prints, or whether it acts.
// The file's other settings, such as a namespace, an identity or a policy for credential plugins, still apply.
var builtinDefaults = map[string][]string{
	"get":    {"--output=", "--show-labels=false", "--all-namespaces=false", "--sort-by="},
	"delete": {"--dry-run=none", "--force=false", "--now=false", "--grace-period=-1"},
	"logs":   {"--follow=false", "--previous=false", "--timestamps=false", "--prefix=false", "--all-containers=false"},
}

// arguments completes a kubectl command line, whose own flags take precedence over builtinDefaults.
func (c *config) arguments(args ...string) []string {
	args = slices.Concat(args[:1], builtinDefaults[args[0]], args[1:])
	if c.Context != "" {
		args = append(args, "--context="+c.Context)
	}
	if c.Namespace != "" {
		args = append(args, "--namespace="+c.Namespace)
	}
	return args
}

// kubectl runs a kubectl command and returns its output.
func (c *config) kubectl(ctx context.Context, input string, args ...string) ([]byte, error) {
	if args[0] == "delete" {
		input = "y\n" // a kuberc can make it ask, and kubectl before 1.29 would refuse --interactive=false
	}

	cmd := exec.Command("kubectl", c.arguments(args...)...) //nolint:noctx // process.Output kills more thoroughly than CommandContext
	cmd.Stdin = strings.NewReader(input)
	cmd.Env = process.FullEnvironment(os.Environ(), nil)

	out, err := process.Output(ctx, cmd)
	if errors.Is(err, exec.ErrNotFound) {
		return nil, errNoProgram
	}
	if _, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, explain(plainText(err.Error()))
	}
	if err != nil {
		return nil, fmt.Errorf("kubectl %s: %w", args[0], err)
	}
	return out, nil
}

// plainText strips log entries and duplicate lines from kubectl's stderr.
func plainText(text string) string {
	var lines []string
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if _, rest, ok := strings.Cut(line, "exit status 1: "); ok {
			line = rest
		}

		isLogEntry := strings.Contains(line, "memcache.go:") || strings.HasPrefix(line, "Warning: ")
		for _, prefix := range []string{"error: ", "Error from server "} {
			line = strings.TrimPrefix(line, prefix)
		}

		for _, noise := range []string{
			`error when creating "STDIN": `,
			`error validating "STDIN": error validating data: `,
			"; if you choose to ignore these errors, turn validation off with --validate=false",
		} {
			line = strings.Replace(line, noise, "", 1)
		}

		if line != "" && !isLogEntry && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}

	return strings.Join(lines, "; ")
}

// requiredPermissions lists the Kubernetes permissions that this manager requires.
const requiredPermissions = "create, get, list, watch and delete pods, to get pods/log, and to create, patch and delete secrets"

// explain converts kubectl's error output to an error, adding a hint where kubectl gives none.
func explain(text string) error {
	if strings.Contains(text, "localhost:8080") { // kubectl's fallback when nothing is configured
		return errNoCluster
	}

	hints := []struct{ match, hint string }{
		{"connection refused", "the API server is down or unreachable from this machine"},
		{"Unable to connect to the server", "the API server is unreachable from this machine"},
		{`context "`, "run \"kubectl config get-contexts\" to list the available contexts"},
		{"must be logged in", "log in to the cluster again and check that \"kubectl get pods\" works"},
		{"exceeded quota", "reduce the worker count, threads or memory limit, or request a higher quota"},
		{"is forbidden: User", "gdask needs permission to " + requiredPermissions},
		{`namespaces "`, "create the namespace or choose a different one"},
		{"strict decoding error", "fix pod in the kubernetes manager's configuration"},
		{"cannot be handled as a Pod", "fix pod in the kubernetes manager's configuration"},
		{"is invalid", "fix the kubernetes manager's configuration"},
	}
	for _, hint := range hints {
		if strings.Contains(text, hint.match) {
			return fmt.Errorf("kubectl: %s; %s", text, hint.hint)
		}
	}

	return fmt.Errorf("kubectl: %s", text)
}
