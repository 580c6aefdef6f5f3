package websocket_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/websocket"
	"github.com/gdask/gdask/sdk/helper/httpserver"
	"github.com/gdask/gdask/sdk/security"
)

func listen(t *testing.T) net.Listener {
	t.Helper()

	ln, err := websocket.WS().Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

func TestTransport_SharedPortBehindProxy(t *testing.T) {
	ln := listen(t)
	ln.(httpserver.PageListener).ServePages(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "page "+r.URL.Path)
	}))

	target := &url.URL{Scheme: "http", Host: ln.Addr().String()}
	forward := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.SetXForwarded()
		},
		Transport: &http.Transport{DisableKeepAlives: true},
	}

	proxy := httptest.NewServer(http.StripPrefix("/cluster", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" && r.Header.Get("Authorization") != "Basic me" {
			http.Error(w, "who are you?", http.StatusUnauthorized)
			return
		}
		forward.ServeHTTP(w, r)
	})))
	defer proxy.Close()

	response, err := proxy.Client().Get(proxy.URL + "/cluster/status")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if text, err := io.ReadAll(response.Body); string(text) != "page /status" {
		t.Errorf("page: %q, %v", text, err)
	}

	accepted := make(chan net.Conn, 1)
	go func() {
		c, err := ln.Accept()
		if err != nil {
			t.Error(err)
		}
		accepted <- c
	}()

	address := "ws" + strings.TrimPrefix(proxy.URL, "http") + "/cluster/"
	plain, err := comm.NewSet(websocket.WS())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := plain.Dial(t.Context(), address); err == nil || !strings.Contains(err.Error(), "who are you?") {
		t.Errorf("without the header that the proxy wants: %v", err)
	}

	known, err := plain.WithSecurity(security.Options{Headers: map[string]string{"Authorization": "Basic me"}}, security.Client)
	if err != nil {
		t.Fatal(err)
	}

	near, err := known.Dial(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()

	far := <-accepted
	defer far.Close()

	go func() { _, _ = near.Write([]byte("hello")) }()
	got := make([]byte, 5)
	if _, err := io.ReadFull(far, got); err != nil || string(got) != "hello" {
		t.Errorf("%q, %v", got, err)
	}
	if a, isTCP := far.RemoteAddr().(*net.TCPAddr); isTCP ||
		!strings.HasPrefix(far.RemoteAddr().String(), "127.0.0.1 via proxy") {
		t.Errorf("the peer has the address %v of the proxy", a)
	}
	if far.(interface{ PeerAuthenticated() bool }).PeerAuthenticated() {
		t.Error("whom a proxy has connected counts as authenticated")
	}
}

func TestTransport_RejectsBrowsers(t *testing.T) {
	ln := listen(t)
	browser := websocket.WS().(comm.HeaderTransport).WithHeaders(map[string]string{"Origin": "http://" + ln.Addr().String()})
	_, err := browser.Dial(t.Context(), ln.Addr().String())
	var fatal *comm.FatalError
	if !errors.As(err, &fatal) || !strings.Contains(err.Error(), "Web pages are not allowed to connect") {
		t.Errorf("%v; want a *FatalError with the server's reason", err)
	}
}

func TestTransport_NonWebSocketServer(t *testing.T) {
	pages := httptest.NewServer(http.NotFoundHandler())
	defer pages.Close()

	binary, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer binary.Close()

	go func() {
		if c, err := binary.Accept(); err == nil {
			defer c.Close()
			_, _ = c.Write([]byte("\x3a\x00\x00")) // mimic a TCP scheduler's greeting
			_, _ = io.Copy(io.Discard, c)
		}
	}()

	for address, want := range map[string]string{
		strings.TrimPrefix(pages.URL, "http://"): "404 Not Found: 404 page not found",
		binary.Addr().String():                   "does not speak HTTP",
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		_, err := websocket.WS().Dial(ctx, address)
		cancel()
		var fatal *comm.FatalError
		if !errors.As(err, &fatal) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want a *FatalError with %q", err, want)
		}
	}
}

func TestTransport_RejectsNonHTTPPeers(t *testing.T) {
	c, err := net.Dial("tcp", listen(t).Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if _, err := c.Write([]byte("O\x00\x00")); err != nil { // a greeting's length prefix can look like a letter
		t.Fatal(err)
	}
	if response, err := io.ReadAll(c); err != nil || !strings.HasPrefix(string(response), "HTTP/1.1 400") {
		t.Errorf("%q, %v", response, err)
	}
}
