package requests

import (
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// BenchmarkRequests measures the most frequent client and worker requests.
func BenchmarkRequests(b *testing.B) {
	key := wire.StrKey("x")
	for name, fields := range map[string][]any{
		"gather":       {"keys", []wire.Key{key}},
		"variable_get": {"name", "v"},
		"variable_set": {"name", "v", "data", 7},
		"queue_put":    {"name", "q", "data", 7},
		"queue_qsize":  {"name", "q"},
		"who_has":      {"keys", []wire.Key{key}},
	} {
		b.Run(name, func(b *testing.B) {
			m, err := wire.NewRequest(name, fields...)
			if err != nil {
				b.Fatal(err)
			}
			benchmarkRequest(b, m)
		})
	}

	b.Run("heartbeat_worker", func(b *testing.B) { benchmarkRequest(b, &wire.HeartbeatWorker{Address: "tcp://127.0.0.1:1"}) })
}

func benchmarkRequest(b *testing.B, m wire.Msg) {
	b.Helper()

	s := runRequests(b)
	conn := s.scheduler.NewConn(connectTo(b, s))
	for _, setup := range [][]any{{"variable_set", "name", "v", "data", 7}, {"queue_create", "name", "q"}} {
		m, err := wire.NewRequest(setup[0].(string), setup[1:]...)
		if err != nil {
			b.Fatal(err)
		}
		s.handle(conn, m)
	}

	b.ReportAllocs()
	for b.Loop() {
		if _, undo, _ := s.handle(conn, m); undo != nil {
			undo()
		}
	}
}
