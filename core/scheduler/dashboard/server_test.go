package dashboard

import (
	"net"
	"strings"
	"testing"
)

func TestServer_FallbackPort(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()

	d, loop := newDashboard(t)
	if err := d.Start(t.Context(), l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if link := d.Link(""); link == "" || strings.Contains(link, l.Addr().String()) || d.Port() == 0 {
		t.Errorf("link %q", link)
	}
	if lines := loop.Log().Lines(); len(lines) != 1 || !strings.Contains(lines[0], "dashboard address already in use") {
		t.Errorf("logged %q", lines)
	}
	if err := d.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestServer_LinkUsesSchedulerHost(t *testing.T) {
	d, _ := newDashboard(t)
	d.address = &net.TCPAddr{IP: net.IPv4zero, Port: 8787}

	for host, want := range map[string]string{
		"10.0.0.7": "http://10.0.0.7:8787/status",
		"inproc":   "http://127.0.0.1:8787/status",
	} {
		if got := d.Link(host); got != want {
			t.Errorf("%s: %s, want %s", host, got, want)
		}
	}
}
