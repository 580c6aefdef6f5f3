package install

import (
	"context"
	"os"
	"os/exec"
	"strings"

	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
)

// linkerFlags matches -ldflags in GOFLAGS, whose entries may be quoted. One of its groups has the value.
var linkerFlags = lazyregexp.New(`'--?ldflags=([^']*)'|"--?ldflags=([^"]*)"|--?ldflags=(\S*)`)

// stampFlags returns the flags with which a build identifies the checkout of gdask that it compiles. There are
// none for a downloaded module, which has a version.
func stampFlags(ctx context.Context, build *exec.Cmd) ([]string, error) {
	ask := func(args ...string) string {
		cmd := exec.CommandContext(ctx, build.Path, args...)
		cmd.Dir = build.Dir
		cmd.Env = build.Env

		out, _ := process.Output(ctx, cmd) // a plugin need not use the SDK, and the build reports other errors
		return strings.TrimSpace(string(out))
	}

	checkout := ask("list", "-m", "-f", "{{if or .Main .Replace}}{{.Dir}}{{end}}", buildid.Module)
	if checkout == "" {
		return nil, nil
	}

	stamp, err := buildid.LinkerFlag(os.DirFS(checkout))
	if stamp == "" {
		return nil, err
	}

	// The command line overrides GOFLAGS, so it must repeat the user's flags.
	var configured string
	for _, groups := range linkerFlags().FindAllStringSubmatch(ask("env", "GOFLAGS"), -1) {
		configured = strings.Join(groups[1:], "")
	}
	return []string{"-ldflags=" + strings.TrimSpace(configured+" "+stamp)}, nil
}
