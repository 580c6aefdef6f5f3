package delivery

import (
	"context"
	"fmt"

	"github.com/gdask/gdask/sdk/program"
)

// maxSources is the number of peers that a download tries. Those that have exited fail immediately, and
// silentPeers limits the time that is spent on the others.
const maxSources = 16

// transfer is the download of one file.
type transfer struct {
	*Fetcher
	file   Executable
	raw    bool
	writer *program.Writer
	share  *share
}

// download copies a file into the store. If another worker on this host is already downloading it,
// download waits for that worker instead.
func (f *Fetcher) download(ctx context.Context, store *program.Store, e Executable, raw bool) (downloaded bool, err error) {
	w, err := store.Create(ctx, e.ID, e.Size)
	if w == nil || err != nil {
		return false, err
	}
	defer func() { _ = w.Close() }()
	defer w.KeepAlive(ctx)()

	t := &transfer{Fetcher: f, file: e, raw: raw, writer: w, share: &share{store: store, size: e.Size, writer: w}}
	defer t.share.update(nil, 0)

	if err := t.tryPeers(ctx); err != nil {
		return false, err
	}
	for !t.isComplete() {
		if _, err := t.askScheduler(ctx, t.nextRead()); err != nil {
			return false, err
		}
	}

	return true, w.Commit(ctx)
}

func (t *transfer) isComplete() bool { return t.writer.Written() >= t.file.Size }

func (t *transfer) nextRead() *Read {
	return &Read{ID: t.file.ID, Offset: t.writer.Written(), Raw: t.raw}
}

// tryPeers downloads from the peers that the scheduler names, until the file is complete or the rest
// should come from the scheduler. It returns no error for a peer's failure.
func (t *transfer) tryPeers(ctx context.Context) error {
	if t.Peers == nil {
		return nil
	}

	ticket := t.Peers.add(t.share, t.file.ID)
	failed := ""
	for range maxSources {
		if t.isComplete() || t.Peers.silent.suggestsFirewall() {
			break
		}

		request := t.nextRead()
		request.Ticket = ticket
		request.Peer = t.Peers.Address(ctx)
		request.Failed = failed

		source, err := t.askScheduler(ctx, request)
		if source == nil || err != nil {
			return err
		}
		if err := t.copyFrom(ctx, source); err != nil {
			return err
		}
		failed = source.Ticket
	}
	return nil
}

// askScheduler stores the next chunk, unless the scheduler names a peer instead.
func (t *transfer) askScheduler(ctx context.Context, request *Read) (*Source, error) {
	acceptsSource := request.Ticket != ""
	reply := new(ReadReply)
	if err := t.Call.retryWhileUnreachable(ctx, request, reply); err != nil {
		return nil, fmt.Errorf("download from scheduler: %w", err)
	}
	if acceptsSource && reply.Source != nil {
		return reply.Source, nil
	}

	chunk, err := t.decode(reply)
	if err == nil && len(chunk) == 0 {
		err = fmt.Errorf("the scheduler has only %d of %d bytes", t.writer.Written(), t.file.Size)
	}
	if err == nil {
		err = t.write(chunk)
	}
	if err != nil {
		return nil, fmt.Errorf("download from scheduler: %w", err)
	}
	return nil, nil
}

// copyFrom stores chunks from a peer until the file is complete or the peer fails, which is not an error.
func (t *transfer) copyFrom(ctx context.Context, source *Source) error {
	peer := &peerConn{peers: t.Peers, source: source}
	defer peer.close()

	for !t.isComplete() {
		chunk, err := t.readVerified(ctx, peer)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			t.Logger.Info("cannot download from peer; using another source", "file", t.file.Name, "peer", source.Address, "error", err)
			return nil
		}

		if err := t.write(chunk); err != nil {
			return fmt.Errorf("download from %s: %w", source.Address, err)
		}
	}
	return nil
}

func (t *transfer) readVerified(ctx context.Context, peer *peerConn) ([]byte, error) {
	reply, err := peer.read(ctx, *t.nextRead())
	if err != nil {
		return nil, err
	}

	chunk, err := t.decode(reply)
	if err != nil {
		return nil, err
	}
	return chunk, peer.source.verify(t.writer.Written(), chunk)
}

func (t *transfer) decode(reply *ReadReply) ([]byte, error) {
	if t.raw {
		return reply.Data, nil
	}
	return Decompress(reply.Data)
}

// write stores a chunk and lets peers read it.
func (t *transfer) write(chunk []byte) error {
	if _, err := t.writer.Write(chunk); err != nil {
		return err
	}

	t.share.update(t.writer, t.writer.Written())
	return nil
}
