package engine

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
)

func TestProgramPeers_WorkerServesItsDownload(t *testing.T) {
	const content = "layer"
	file := delivery.Executable{ID: fmt.Sprintf("%x", sha256.Sum256([]byte(content))), Size: int64(len(content))}

	var settings Settings
	settings.Programs.Directory = filepath.Join(t.TempDir(), "store")
	w, _ := newScheduler(t, tcpTransport(t)).start(settings)

	var announced delivery.Read
	fetcher := w.newFetcher()
	fetcher.Call = func(_ context.Context, request wire.Msg, reply wire.Body) error {
		announced = *request.(*delivery.Read)
		reply.(*delivery.ReadReply).Data = []byte(content)
		return nil
	}

	f, err := fetcher.OpenData(t.Context(), file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	pool := wire.NewPool(w.dial, w.settings.Wire, 1)
	defer pool.Close()

	reply := new(delivery.ReadReply)
	err = pool.Call(t.Context(), announced.Peer, &delivery.Read{ID: file.ID, Raw: true, Ticket: announced.Ticket}, reply)
	if err != nil || string(reply.Data) != content {
		t.Errorf("got %q, %v", reply.Data, err)
	}
}
