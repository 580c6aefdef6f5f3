package httpserver_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/httpserver"
)

func TestServer_EvictsOldConnections(t *testing.T) {
	for name, request := range map[string]string{
		"silent":            "",
		"without a content": "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) { testManyConnections(t, request) })
	}
}

func testManyConnections(t *testing.T, request string) {
	t.Helper()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	startTime := make(chan bool, 501)
	s := httpserver.New(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		startTime <- true
		_, _ = io.ReadAll(r.Body) // fails when the connection is closed
	}))

	// So that timeouts do not close the connections.
	s.ReadHeaderTimeout = 0
	s.ReadTimeout = 0
	done := make(chan error)
	go func() { done <- s.Serve(l) }()

	var conns []net.Conn
	for range 501 {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()

		if _, err := io.WriteString(c, request); err != nil {
			t.Fatal(err)
		}

		conns = append(conns, c)
		if request != "" {
			<-startTime // ensure that the first connection is the oldest
		}
	}

	_ = conns[0].SetReadDeadline(time.Now().Add(20 * time.Second))
	if _, err := conns[0].Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the first of many connections: %v, want io.EOF", err)
	}

	_ = s.Close()
	if err := <-done; !errors.Is(err, http.ErrServerClosed) {
		t.Error(err)
	}
}
