package main

import (
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/peeruid"
)

// freePort returns a port below the system's ephemeral range.
func freePort(t *testing.T) string {
	t.Helper()

	for range 100 {
		l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(20_000+rand.N(10_000)))
		if err == nil {
			defer func() { _ = l.Close() }()
			return strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
		}
	}

	t.Fatal("no port is free")
	return ""
}

// A proxy that serves the cluster under a path forwards dashboard, worker and client traffic.
func TestCluster_SinglePortBehindProxy(t *testing.T) {
	port := freePort(t)
	env := environ(t)
	if !peeruid.IdentifiesTCP() { // the token is not found by the proxy's address
		t.Setenv("GDASK_TOKEN", lastingToken)
		env = append(env, "GDASK_TOKEN="+lastingToken)
	}

	s := begin(t, env, "scheduler", "--protocol=ws", "--port="+port, "--dashboard-address=:"+port)
	if address := s.waitForOutput(t, "Scheduler at:"); address != "ws://127.0.0.1:"+port {
		t.Fatalf("the scheduler is at %s", address)
	}

	target := &url.URL{Scheme: "http", Host: "127.0.0.1:" + port}
	proxy := httptest.NewServer(http.StripPrefix("/team/cluster", &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}))
	defer proxy.Close()

	address := "ws" + strings.TrimPrefix(proxy.URL, "http") + "/team/cluster/"
	w := begin(t, env, "worker", address, "--nthreads=1", "--memory-limit=0")
	compute(t, address, 1)

	// The printed link has a key on systems that need one.
	_, link, _ := strings.Cut(s.dashboardLink(t), ":"+port)
	key, _, _ := strings.Cut(link, "/status")
	page, err := (&http.Client{Timeout: testTimeout}).Get(proxy.URL + "/team/cluster" + key + "/info/main/workers.html")
	if err != nil {
		t.Fatal(err)
	}

	_ = page.Body.Close()
	if page.StatusCode != http.StatusOK {
		t.Errorf("the page of workers answers %s", page.Status)
	}

	w.close(t)
	s.close(t)
}
