package engine

import (
	"sync"
	"time"
)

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
	mu          sync.Mutex
	mean        float64 // bytes per second; 0 until first measured
	usesNetwork bool
}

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
	if c := w.session.conn.Load(); measured == 0 && (c == nil || c.Peer().GDask == 0) {
		return assumedBandwidth
	}
	return measured
}
