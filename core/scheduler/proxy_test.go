package scheduler

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestProxy_WorkerDashboards(t *testing.T) {
	useSockets(t)
	s := start(t, withDashboard)
	pages := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprint(w, r.Host, r.URL)
	}))
	defer pages.Close()

	host, port, err := net.SplitHostPort(pages.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}

	var number int
	if _, err := fmt.Sscan(port, &number); err != nil {
		t.Fatal(err)
	}

	services, err := wire.OpaqueOf(map[string]any{"dashboard": number})
	if err != nil {
		t.Fatal(err)
	}
	register(t, s, &wire.RegisterWorker{Address: "tcp://127.0.0.1:1001", Status: "running", NThreads: 1, Services: services})

	link := "/proxy/" + port + "/" + host + "/status"
	if code, body := get(t, s, info("worker", "tcp://127.0.0.1:1001")); code != http.StatusOK ||
		!strings.Contains(body, strings.TrimPrefix(link, "/")) {
		t.Errorf("no link %s in %d %s", link, code, body)
	}
	if code, body := get(t, s, link+"?x=1"); code != http.StatusOK || body != host+":"+port+"/status?x=1" {
		t.Errorf("the worker answered %d %s", code, body)
	}
	if code, body := get(t, s, "/proxy/1/"+host+"/status"); code != http.StatusNotFound ||
		!strings.Contains(body, "no worker dashboard at 127.0.0.1:1") {
		t.Errorf("a port that is no worker's: %d %s", code, body)
	}
}
