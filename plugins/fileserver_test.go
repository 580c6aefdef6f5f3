//go:build unix

package plugins

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

func TestFileServer_ServesDownloadExceptToReaders(t *testing.T) {
	const content, token = "layer", "a-token-that-is-long-enough-to-use"
	file := delivery.Executable{ID: fmt.Sprintf("%x", sha256.Sum256([]byte(content))), Size: int64(len(content))}

	set, err := comm.NewSet(comm.TCP())
	must(t, err)
	s := &Settings{Transports: set, Logger: hclog.NewNullLogger()}

	o := worker.StartOptions{Scheduler: "tcp://127.0.0.1:1"} // never dialed
	o.Security.Token = token
	o.Programs.Directory = filepath.Join(t.TempDir(), "store")

	server := new(fileServer)
	defer server.close()
	fetcher, closeFetcher, err := s.newFetcher(o, server)
	must(t, err)
	defer closeFetcher()

	var announced delivery.Read
	fetcher.Call = func(_ context.Context, request wire.Msg, reply wire.Body) error {
		announced = *request.(*delivery.Read)
		reply.(*delivery.ReadReply).Data = []byte(content)
		return nil
	}

	f, err := fetcher.OpenData(t.Context(), file)
	must(t, err)
	defer f.Close()

	for presented, want := range map[string]string{token: content, security.ReadOnlyToken(token): ""} {
		pool := wire.NewPool(set.Dial, wire.Settings{Access: security.Options{Token: presented}.Access()}, 1)
		reply := new(delivery.ReadReply)
		err := pool.Call(t.Context(), announced.Peer, &delivery.Read{ID: file.ID, Raw: true, Ticket: announced.Ticket}, reply)
		if string(reply.Data) != want {
			t.Errorf("token %s: got %q, %v, want %q", presented, reply.Data, err, want)
		}
		must(t, pool.Close())
	}
}
