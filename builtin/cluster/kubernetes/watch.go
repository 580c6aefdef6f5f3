package kubernetes

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/wait"
)

const (
	// watchDuration is how long each kubectl watch runs before it is restarted. It also
	// bounds how long kubectl survives if gdask is killed.
	watchDuration = 5 * time.Minute

	// watchRetryDelay is the delay before restarting a failed watch.
	watchRetryDelay = 10 * time.Second
)

// Watch implements clustermanager.Watcher.
func (m *manager) Watch(ctx context.Context, changed func()) error {
	for {
		changed() // even if the watch fails
		started := time.Now()
		if err := m.watchPods(ctx, changed); err != nil {
			return err
		}

		delay := watchRetryDelay
		if time.Since(started) > watchRetryDelay {
			delay = 0
		}

		if err := wait.Sleep(ctx, delay); err != nil {
			return nil //nolint:nilerr // the caller cancelled the watch
		}
	}
}

// watchPods calls changed whenever a pod in a known pool changes, until kubectl exits.
func (m *manager) watchPods(ctx context.Context, changed func()) error {
	path, err := exec.LookPath("kubectl")
	if err != nil {
		return errNoProgram
	}

	p, err := process.Start(process.Command{
		Name:   "kubectl",
		Path:   path,
		Env:    process.FullEnvironment(os.Environ(), nil),
		Logger: hclog.NewNullLogger(),
		Args: m.config.arguments("get", "pods", "--watch", "--output=name", "--selector="+managedByLabel+"="+managedByValue,
			fmt.Sprintf("--request-timeout=%v", watchDuration), "-v=6"),
		Print: func(log []string) { // -v=6 logs requests; no change is missed after the watch request
			if slices.ContainsFunc(log, func(line string) bool { return strings.Contains(line, "watch=true") }) {
				changed() // a pod deleted while kubectl was starting is never printed
			}
		},
		Stdout: func(out io.Reader) {
			process.ReadOutput(out, hclog.NewNullLogger(), func(lines []string) {
				for _, line := range lines {
					if m.ownsPod(strings.TrimPrefix(line, "pod/")) {
						changed()
						return
					}
				}
			})
		},
	})
	if err != nil {
		return err
	}

	select {
	case <-ctx.Done():
		p.Kill()
		<-p.Done()
	case <-p.Done():
	}

	return nil
}

// ownsPod reports whether a pod belongs to one of this manager's pools.
func (m *manager) ownsPod(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	for id := range m.pools {
		if strings.HasPrefix(name, podName(id, "")) {
			return true
		}
	}
	return false
}
