package parent

import (
	"errors"
	"io"
	"net"
	"testing"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// Another process of the same user could find the socket.
func TestSocket_RejectsForeignProcesses(t *testing.T) {
	p := newPrograms(t, Settings{})
	call(t, p, "a", "pid")
	var token string
	for token = range p.socket.programHosts {
	}

	for name, first := range map[string]*programhost.ToWorker{
		"no hello":                    {Results: []programhost.Result{{Run: 1}}},
		"another token":               {Hello: &programhost.Hello{Connection: programhost.WorkConnection, Token: token[1:]}},
		"no token":                    {Hello: &programhost.Hello{Connection: programhost.WorkConnection}},
		"a second control connection": {Hello: &programhost.Hello{Connection: programhost.ControlConnection, Token: token, Version: 1}},
		"an unknown kind":             {Hello: &programhost.Hello{Connection: "other", Token: token}},
		"more than it was asked for":  {Hello: &programhost.Hello{Connection: programhost.WorkConnection, Token: token}},
	} {
		nc, err := net.Dial("unix", p.socket.path)
		if err != nil {
			t.Fatal(err)
		}

		c := wire.NewPlainConn(nc, wire.Settings{})
		if err := c.SendValue(first); err != nil {
			t.Error(err)
		}
		if err := c.RecvValue(&programhost.ToHost{}); !errors.Is(err, io.EOF) {
			t.Errorf("%s: the worker answers, or %v", name, err)
		}
		_ = c.Close()
	}

	if got := call(t, p, "a", "return 1"); got[0] != 1 {
		t.Errorf("afterwards the program returns %v", got)
	}
}
