package bench

// rawTCP names the baseline measurement: a plain TCP connection on this machine.
const rawTCP = "raw TCP"

// measurement is one large-value transfer benchmark. measure returns bytes per second.
type measurement struct {
	metric  string
	measure func() (float64, error)
	values  []float64 // in MB/s
}

// compareTransfers runs the transfer benchmarks in turn, along with the peer's if there
// is one. Each is preceded by a warm-up run, because touching fresh or recently released
// memory would cost more than the transfer itself.
func (r *benchmark) compareTransfers(all []measurement) error {
	var peer *peer
	peerValues := map[string][]float64{}

	if r.Peer != "" {
		var err error
		if peer, err = startPeer(r.ctx, r.Peer, r.Python); err != nil {
			return err
		}
		defer peer.close()
	}

	r.data = block(bigBlock, 0)
	defer func() { r.data = nil }()

	for range r.Repeats {
		for i := range all {
			if _, err := all[i].measure(); err != nil {
				return err
			}

			v, err := all[i].measure()
			if err != nil {
				return err
			}
			all[i].values = append(all[i].values, v/1e6)
		}

		if peer == nil {
			continue
		}

		metrics, err := peer.measure()
		if err != nil {
			return err
		}

		for name, v := range metrics {
			peerValues[name] = append(peerValues[name], v/1e6)
		}
	}

	raw := median(all[0].values)
	for _, m := range all {
		record := samples{metric: m.metric, unit: "MB/s", values: m.values}.record(r.name, r.mode())
		if m.metric != rawTCP {
			record.OfRawTCP = round(record.Median / raw)
		}

		if v := peerValues[m.metric]; len(v) > 0 {
			record.Peer = r.Peer
			record.PeerMedian = median(v)
			record.OfPeer = round(record.Median / record.PeerMedian)
		}

		if err := r.emit(record); err != nil {
			return err
		}
	}

	return nil
}
