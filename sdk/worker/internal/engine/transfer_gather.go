package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// transfers holds statistics about data transfers to and from peers.
type transfers struct {
	bandwidth bandwidth    // of incoming transfers
	received  atomic.Int64 // total incoming transfers; counted by recordTransfer

	// serveRequest updates these for each get_data.
	sending      atomic.Int32 // outgoing transfers in progress, which maxSending limits
	sendingBytes atomic.Int64 // their size
	sent         atomic.Int64 // total outgoing transfers
	sentBytes    atomic.Int64 // their size
}

// startGather starts fetching values from a peer. The fetch is cancelled if the scheduler
// removes the peer, and has a timeout that scales with its size.
func (w *Worker) startGather(s *taskState, g state.Gather) {
	payloadTime := time.Duration(float64(g.Nbytes) / minTransferRate * float64(time.Second))
	ctx, cancel := context.WithTimeout(w.ctx, transferTimeout+payloadTime)
	s.gathers[g.Peer] = cancel

	w.wg.Go(func() {
		result := w.gatherToProgramHost(ctx, &g)
		if result == nil {
			result = w.gather(ctx, g.Peer, g.Keys, g.Generations)
		}

		w.inbox.Post(func(s *taskState) {
			cancel()
			delete(s.gathers, g.Peer)
			w.apply(s, result)
		})
	})
}

// minGatheredByProgramHost is the minimum size in bytes of values that program hosts
// fetch directly. Smaller values are cheap for the worker to relay, and survive if the
// program host exits.
const minGatheredByProgramHost = 1 << 20

// gatherToProgramHost fetches a large value directly into the program host whose tasks
// need it. If that is not possible it returns nil, and the worker performs the fetch
// itself and diagnoses any failure.
func (w *Worker) gatherToProgramHost(ctx context.Context, g *state.Gather) *state.Gathered {
	if g.Program == "" || g.Nbytes < minGatheredByProgramHost {
		return nil
	}
	if isPythonProgram(g.Program) || w.isOwnProgram(g.Program) { // a Python program has not been admitted yet
		return nil
	}

	// The worker passes on what it fetches through the relay.
	if w.pool.Relayed(g.Peer) {
		return nil
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	stopWatching := w.pool.WatchLink(g.Peer, cancel) //nolint:contextcheck // probes outlive the transfer
	defer stopWatching()

	start := time.Now()
	v, err := w.programs.Gather(ctx, g.Program, g.Peer, g.Keys[0])
	if err != nil {
		w.logs.Debug("program host failed to fetch value", "peer", g.Peer, "key", g.Keys[0].Short(), "error", err)
		return nil
	}

	took := time.Since(start)
	w.recordTransfer(g.Peer, v.Nbytes, took)

	return &state.Gathered{
		Peer:  g.Peer,
		Keys:  g.Keys,
		Start: state.UnixSeconds(start),
		Stop:  state.UnixSeconds(start.Add(took)),
		Items: []state.Item{{Key: g.Keys[0], Data: v, Nbytes: v.Nbytes, Hosted: true}},
	}
}

// gather fetches values from a peer. If their generations are unknown, the list is nil.
func (w *Worker) gather(ctx context.Context, peer string, keys []wire.Key, generations []int64) *state.Gathered {
	result := &state.Gathered{Peer: peer, Keys: keys}
	start := time.Now()

	reply, err := w.pool.GetData(ctx, peer, &wire.GetData{Keys: keys, Generations: generations, Who: w.address, Checksum: true})
	_, refused := errors.AsType[*wire.RemoteError](err)
	_, noRoom := errors.AsType[*sharedmemory.NoRoomError](err)
	switch {
	case errors.Is(err, wire.ErrChecksum):
		return w.checksumFailure(peer, keys, err)
	case (refused || noRoom) && len(keys) > 1: // find out which key failed
		return w.gatherIndividually(ctx, result, generations)
	case refused || noRoom:
		w.logs.Warn("failed to fetch value from peer", "peer", peer, "key", keys[0].Short(), "error", err)
		result.Items = []state.Item{{Key: keys[0], Err: err}}
		return result
	case err != nil:
		result.Err = err
		if w.ctx.Err() == nil {
			w.logs.Warn("failed to fetch from peer; treating it as lost", "peer", peer, "keys", len(keys), "error", err)
		}
		return result
	case reply.Status == "busy":
		result.Busy = true
		return result
	}

	took := time.Since(start)
	result.Start = state.UnixSeconds(start)
	result.Stop = state.UnixSeconds(start.Add(took))
	result.Items = make([]state.Item, len(reply.Data))

	inProcess := strings.HasPrefix(peer, "inproc://")

	var nbytes int64
	for i := range reply.Data {
		received := &reply.Data[i]
		if err := values.CheckReceived(received.Value); err != nil {
			result.Items[i] = state.Item{Key: received.Key, Err: err, Permanent: true}
			continue
		}

		item := w.newItem(received, inProcess)
		result.Items[i] = item
		nbytes += item.Nbytes
	}

	w.recordTransfer(peer, nbytes, took)
	return result
}

// checksumFailure returns the result of a fetch whose checksum was wrong. The values are fetched again, from other
// holders if possible.
func (w *Worker) checksumFailure(peer string, keys []wire.Key, err error) *state.Gathered {
	w.logs.Warn("received damaged values; fetching them again", "peer", peer, "key", keys[0].Short(), "error", err)

	result := &state.Gathered{Peer: peer, Keys: keys}
	for _, k := range keys {
		result.Items = append(result.Items, state.Item{Key: k, Err: err})
	}
	return result
}

// newItem wraps a value that a peer or client sent. A sender in this process may still be
// using the memory of its frames.
func (w *Worker) newItem(received *wire.DataItem, inProcess bool) state.Item {
	data := received.Value
	item := values.NewItem(received.Key, data)
	if !w.python.isEnabled() {
		return item
	}

	// Values for Python tasks only pass through this process.
	owned := w.settings.OwnProcess && !inProcess && values.HasSharedFrames(data)
	movable := values.IsMovable(data)
	switch {
	case movable && owned:
		item.Data = values.NewMovable(values.NewMapped(data))
	case movable:
		item.Data = values.NewMovable(values.NewUnowned(data))
	case owned && w.python.isRunning():
		item.Data = values.NewMapped(data)
	default:
		return item
	}

	item.Hosted = true
	item.Mapped = true
	return item
}

// gatherIndividually fetches values individually, so that a value the peer cannot send does
// not block the others.
func (w *Worker) gatherIndividually(ctx context.Context, result *state.Gathered, generations []int64) *state.Gathered {
	for i := range result.Keys {
		one := w.gather(ctx, result.Peer, result.Keys[i:i+1], []int64{wire.GenerationAt(generations, i)})
		result.Items = append(result.Items, one.Items...)
		result.Busy = one.Busy
		result.Err = one.Err
		if result.Busy || result.Err != nil {
			break
		}
	}
	return result
}

// gatherOnRequest handles the gather operation, which fetches results from other workers.
// The reply lists the keys that could not be fetched.
func (w *Worker) gatherOnRequest(request wire.Opaque) (any, error) {
	var whoHas wire.KeyAddresses
	if field, ok := request.Field("who_has"); ok {
		if _, err := whoHas.UnmarshalMsg(field.Raw); err != nil {
			return nil, fmt.Errorf("worker: gather: %w", err)
		}
	}

	ctx, cancel := context.WithTimeout(w.ctx, transferTimeout)
	defer cancel()

	missing := w.gatherFromHolders(ctx, whoHas)
	if len(missing) == 0 {
		return map[string]any{"status": "OK"}, nil
	}
	return map[string]any{"status": "partial-fail", "keys": wire.KeySet(missing)}, nil
}

// gatherFromHolders tries the holders of each key in order until one sends it. It returns
// the keys that no holder sent.
func (w *Worker) gatherFromHolders(ctx context.Context, whoHas wire.KeyAddresses) (missing []wire.Key) {
	byPeer := make(map[string][]wire.Key)
	otherHolders := make(map[wire.Key][]string)
	for _, k := range whoHas {
		if len(k.Addresses) == 0 {
			missing = append(missing, k.Key)
			continue
		}
		byPeer[k.Addresses[0]] = append(byPeer[k.Addresses[0]], k.Key)
		otherHolders[k.Key] = k.Addresses[1:]
	}

	// Each round asks every missing key's next holder.
	for len(byPeer) > 0 {
		next := make(map[string][]wire.Key)
		for peer, keys := range byPeer {
			for _, k := range w.gatherWithRetry(ctx, peer, keys) {
				holders := otherHolders[k]
				if len(holders) == 0 {
					missing = append(missing, k)
					continue
				}
				next[holders[0]] = append(next[holders[0]], k)
				otherHolders[k] = holders[1:]
			}
		}
		byPeer = next
	}

	return missing
}

// gatherWithRetry fetches keys from one peer, retrying while the peer is busy. It returns
// the keys that were not received.
func (w *Worker) gatherWithRetry(ctx context.Context, peer string, keys []wire.Key) (missing []wire.Key) {
	result := w.gather(ctx, peer, keys, nil)
	for result.Busy {
		if err := wait.Sleep(ctx, 50*time.Millisecond); err != nil {
			break
		}
		result = w.gather(ctx, peer, keys, nil)
	}

	result.Items = slices.DeleteFunc(result.Items, func(i state.Item) bool { return i.Err != nil })
	stored := w.storeItems(result.Items)
	if !stored {
		return keys
	}

	received := make(map[wire.Key]bool, len(result.Items))
	for i := range result.Items {
		received[result.Items[i].Key] = true
	}

	for _, k := range keys {
		if !received[k] {
			missing = append(missing, k)
		}
	}
	return missing
}

// updateData handles update_data, which stores values scattered by a client.
func (w *Worker) updateData(m *wire.UpdateData, inProcess bool) any {
	data := m.Data
	items := make([]state.Item, len(data))
	reply := &wire.UpdateDataReply{Status: "OK", Nbytes: make(wire.KeySizes, len(data))}
	for i := range data {
		items[i] = w.newItem(&data[i], inProcess)
		reply.Nbytes[i] = wire.KeySize{Key: data[i].Key, Nbytes: items[i].Nbytes}
	}

	// The values stay invisible until the scheduler claims them.
	if w.session.schedulerClaimsValues.Load() {
		w.inbox.Do(func(s *taskState) { w.apply(s, &state.StageData{Placement: m.Placement, Items: items}) })
		return reply
	}

	stored := w.storeItems(items)
	if !stored {
		err := fmt.Errorf("worker %s cannot accept values while disconnected from its scheduler; try again",
			w.address)
		return wire.FailureOf(knownerrors.Mark(err, knownerrors.ErrWorkerDisconnected))
	}
	return reply
}

// storeItems stores values that the scheduler did not assign. While disconnected it
// stores nothing and returns false, because a pending registration may already have
// listed the worker's values and the scheduler would never learn of these.
func (w *Worker) storeItems(items []state.Item) (ok bool) {
	w.inbox.Do(func(s *taskState) {
		ok = w.session.stream.Load() != nil
		if ok {
			w.apply(s, &state.UpdateData{Items: items})
		}
	})
	return ok
}

const (
	// assumedBandwidth is the bandwidth, in bytes per second, reported to Dask schedulers
	// before the first measurement.
	assumedBandwidth = 100e6

	// minMeasuredBytes is the size above which transfer time is dominated by bandwidth
	// rather than latency.
	minMeasuredBytes = 1_000_000
)

// bandwidth tracks the moving average throughput of transfers from peers. Once a worker has used the
// network, only those transfers count, since shared memory would make the network look fast.
type bandwidth struct {
	mu          sync.Mutex // guards the fields below
	mean        float64    // bytes per second; 0 until first measured
	usesNetwork bool       // set by the first transfer from another host
}

// add includes a transfer in the average, with a weight of 5%.
func (b *bandwidth) add(nbytes int64, took time.Duration, overNetwork bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if overNetwork && !b.usesNetwork {
		b.usesNetwork = true
		b.mean = 0
	}
	if nbytes <= minMeasuredBytes || overNetwork != b.usesNetwork {
		return
	}

	measured := float64(nbytes) / max(took, time.Millisecond).Seconds()
	if b.mean == 0 {
		b.mean = assumedBandwidth
	}
	b.mean += (measured - b.mean) / 20
}

func (b *bandwidth) get() float64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mean
}

// recordTransfer counts a completed fetch from a peer.
func (w *Worker) recordTransfer(peer string, nbytes int64, took time.Duration) {
	host := w.settings.Transports.Host
	w.transfers.bandwidth.add(nbytes, took, host(peer) != host(w.address))
	w.transfers.received.Add(1)
}

// bandwidth returns the value to report in heartbeats. gdask schedulers treat 0 as
// unknown, but Dask would take it literally.
func (w *Worker) bandwidth() float64 {
	measured := w.transfers.bandwidth.get()
	if c := w.session.conn.Load(); measured == 0 && (c == nil || !c.Peer().GDask) {
		return assumedBandwidth
	}
	return measured
}
