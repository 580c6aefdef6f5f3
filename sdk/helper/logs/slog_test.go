package logs

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"math"
	"strings"
	"testing"
	"testing/slogtest"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestSlog_HandlerContract(t *testing.T) {
	var out bytes.Buffer
	newHandler := func(*testing.T) slog.Handler {
		out.Reset()
		return ToSlog(FromSlog(slog.New(slog.NewJSONHandler(&out, nil)))).Handler()
	}

	slogtest.Run(t, newHandler, func(t *testing.T) (record map[string]any) {
		if err := json.Unmarshal(out.Bytes(), &record); err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(t.Name(), "/zero-time") { // hclog takes no time from its caller
			delete(record, slog.TimeKey)
		}
		return record
	})
}

func TestSlog_LevelsNamesAndAttributes(t *testing.T) {
	var out bytes.Buffer
	l := FromSlog(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))
	l.Trace("hidden")
	if l.GetLevel() != hclog.Debug || out.Len() > 0 {
		t.Errorf("level %v, logged %q", l.GetLevel(), &out)
	}

	derived := ToSlog(l.Named("a").With("n", 1).Named("b"))
	derived.Log(t.Context(), slog.LevelWarn+1, "msg", "level", 0.5, "id", uint64(math.MaxUint64))
	if want := "level=WARN msg=msg logger=a.b n=1 level=0.5 id=18446744073709551615\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("logged %q, want %q", &out, want)
	}
}

func TestFields_KeepTheirText(t *testing.T) {
	args := []any{"z", io.EOF, "took", time.Second, "nan", math.NaN(), 1, nil, "id", int64(math.MaxInt64), "odd"}
	if got := Text("", DecodeFields(EncodeFields(args))); got != Text("", args) {
		t.Errorf("got %q, want %q", got, Text("", args))
	}
}
