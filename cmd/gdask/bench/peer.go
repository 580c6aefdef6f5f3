package bench

import (
	"bufio"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"time"
)

// stopTimeout is how long a peer has to exit.
const stopTimeout = 20 * time.Second

//go:embed peer.py
var peerSource string

// peerPackages lists the Python packages that each peer needs, and a statement that
// imports them.
var peerPackages = map[string]struct{ install, try string }{
	"dask": {"distributed numpy", "from distributed import Client; from numpy import full"},
	"ray":  {"ray numpy", "from ray import init; from numpy import full"},
}

// peer is a Python process that runs another system's cluster and measures the same
// transfers on request.
type peer struct {
	name    string
	command *exec.Cmd
	in      io.WriteCloser
	out     *bufio.Reader
}

// checkPeer returns an error with installation instructions if Python is missing the
// peer's packages.
func checkPeer(ctx context.Context, name, python string) error {
	packages, known := peerPackages[name]
	if !known {
		return fmt.Errorf("invalid --peer %q: must be dask or ray", name)
	}

	err := exec.CommandContext(ctx, python, "-c", packages.try).Run()
	if _, hasRun := errors.AsType[*exec.ExitError](err); hasRun && ctx.Err() == nil {
		return fmt.Errorf("--peer %s: %s is missing required packages; install them with\n"+
			"\t%s -m pip install %s\n"+
			"or select another Python with --python",
			name, python, python, packages.install)
	}

	if err != nil {
		return fmt.Errorf("--peer %s: cannot start Python: %w; select another Python with --python", name, err)
	}
	return nil
}

func startPeer(ctx context.Context, name, python string) (*peer, error) {
	p := &peer{
		name: name,
		command: exec.CommandContext(ctx, python, "-c", peerSource, name, fmt.Sprint(bigBlock),
			fmt.Sprint(transferWorkers)),
	}
	p.command.Stderr = os.Stderr
	p.command.Env = append(os.Environ(), "RAY_USAGE_STATS_ENABLED=0")
	p.command.WaitDelay = stopTimeout

	in, inErr := p.command.StdinPipe()
	out, outErr := p.command.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}

	p.in = in
	p.out = bufio.NewReader(out)
	return p, p.command.Start()
}

// measure returns the throughput of each transfer in bytes per second.
func (p *peer) measure() (map[string]float64, error) {
	if _, err := io.WriteString(p.in, "measure\n"); err != nil {
		return nil, fmt.Errorf("%s exited: %w", p.name, err)
	}

	for {
		line, err := p.out.ReadBytes('\n')
		if err != nil {
			return nil, fmt.Errorf("%s exited without reporting results: %w", p.name, err)
		}

		var metrics map[string]float64
		if json.Unmarshal(line, &metrics) == nil { // skip unrelated output
			return metrics, nil
		}
	}
}

// close stops the process, letting it close its cluster first.
func (p *peer) close() {
	_ = p.in.Close()
	killTimer := time.AfterFunc(stopTimeout, func() { _ = p.command.Process.Kill() })
	defer killTimer.Stop()

	_, _ = io.Copy(io.Discard, p.out)
	_ = p.command.Wait()
}

// PeerNames returns the systems that transfers can be compared with.
func PeerNames() []string {
	var names []string
	for name := range peerPackages {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}
