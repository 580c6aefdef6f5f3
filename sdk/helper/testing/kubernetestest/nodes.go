//go:build unix

package kubernetestest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// nodes simulates the kubelets of all nodes. One goroutine watches the pods, and each pod
// runs in its own goroutine.
type nodes struct {
	api  *api
	dir  string // directory for pod output
	logs *httptest.Server
	fail func(error)

	pods map[string]*runningPod // keyed by UID; owned by the watch goroutine
	wg   sync.WaitGroup
}

// event is a pod watch event.
type event struct {
	Type   string          `json:"type"`
	Object json.RawMessage `json:"object"`
}

// startNodes starts count nodes. They and their pods' processes are stopped when the test
// finishes.
func (c *Cluster) startNodes(count int) {
	c.t.Helper()

	n := &nodes{
		api:  c.api,
		dir:  c.path("pods"),
		pods: map[string]*runningPod{},
		fail: func(err error) { c.t.Errorf("nodes: %v", err) },
	}
	n.logs = httptest.NewTLSServer(http.HandlerFunc(n.serveLogs))

	if err := os.Mkdir(n.dir, 0o700); err != nil {
		c.t.Fatal(err)
	}

	for i := range count {
		if err := n.register(c.t.Context(), fmt.Sprintf("node%d", i+1)); err != nil {
			c.t.Fatal(err)
		}
	}

	ctx, cancel := context.WithCancel(context.Background())
	n.wg.Go(func() { n.watch(ctx) })
	c.t.Cleanup(func() {
		cancel()
		n.wg.Wait()
		n.logs.Close()
		c.api.client.CloseIdleConnections()
	})
}

// register registers a node with the API server.
func (n *nodes) register(ctx context.Context, name string) error {
	_, port, err := net.SplitHostPort(n.logs.Listener.Addr().String())
	if err != nil {
		return err
	}

	number, err := strconv.Atoi(port)
	if err != nil {
		return err
	}

	resources := map[string]any{"cpu": "2", "memory": "4Gi", "pods": "100"}
	return n.api.call(ctx, http.MethodPost, "/api/v1/nodes", map[string]any{
		"metadata": map[string]any{"name": name, "labels": map[string]any{"kubernetes.io/hostname": name}},
		"status": map[string]any{
			"capacity":        resources,
			"allocatable":     resources,
			"addresses":       []any{map[string]any{"type": "InternalIP", "address": "127.0.0.1"}},
			"daemonEndpoints": map[string]any{"kubeletEndpoint": map[string]any{"Port": number}},
			"conditions":      []any{map[string]any{"type": "Ready", "status": "True"}},
		},
	}, nil)
}

// watch starts and stops pods as directed by the API server.
func (n *nodes) watch(ctx context.Context) {
	for ctx.Err() == nil {
		err := n.followPods(ctx)
		if err != nil && ctx.Err() == nil && !errors.Is(err, io.EOF) {
			n.fail(err)
			return
		}
	}
}

// followPods applies the events of one watch, until that must be restarted.
func (n *nodes) followPods(ctx context.Context) error {
	events, err := n.api.open(ctx, http.MethodGet, "/api/v1/pods?watch=1&fieldSelector=spec.nodeName!=", nil)
	if err != nil {
		return err
	}
	defer func() { _ = events.Close() }()

	for d := json.NewDecoder(events); ; {
		var e event
		if err := d.Decode(&e); err != nil || e.Type == "ERROR" {
			return err
		}

		var p pod
		if err := json.Unmarshal(e.Object, &p); err != nil {
			return err
		}
		n.apply(ctx, e.Type == "DELETED", p)
	}
}

func (n *nodes) apply(ctx context.Context, deleted bool, p pod) {
	r := n.pods[p.Metadata.UID]
	if r == nil {
		if deleted || p.Status.Phase != "Pending" {
			return
		}
		r = &runningPod{pod: p, nodes: n, end: make(chan time.Duration, 1)}
		n.pods[p.Metadata.UID] = r
		n.wg.Go(func() { r.run(ctx) })
	}

	switch {
	case deleted:
		r.stop(0)
	case p.Metadata.DeletionGracePeriodSeconds != nil:
		r.stop(time.Duration(*p.Metadata.DeletionGracePeriodSeconds) * time.Second)
	}
}

// logPath returns the path of a pod's output file.
func (n *nodes) logPath(name string) string { return filepath.Join(n.dir, filepath.Base(name)+".log") }

// serveLogs handles the API server's requests for /containerLogs/NAMESPACE/POD/CONTAINER.
func (n *nodes) serveLogs(w http.ResponseWriter, r *http.Request) {
	parts := strings.Split(r.URL.Path, "/")
	if len(parts) != 5 || parts[1] != "containerLogs" {
		http.NotFound(w, r)
		return
	}

	text, err := os.ReadFile(n.logPath(parts[3]))
	if err != nil {
		http.Error(w, fmt.Sprintf("container %q in pod %q is waiting to start", parts[4], parts[3]),
			http.StatusBadRequest)
		return
	}

	lines := slices.Collect(strings.Lines(string(text)))
	if count, err := strconv.Atoi(r.URL.Query().Get("tailLines")); err == nil {
		lines = lines[max(0, len(lines)-count):]
	}
	_, _ = io.WriteString(w, strings.Join(lines, "")) // the API server may have exited
}
