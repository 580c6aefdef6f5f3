package sql

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/worker/workertest"
)

const endless = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c) SELECT max(n) FROM c"

func startWorker(t *testing.T, path, settings string) *workertest.Worker {
	t.Helper()

	w, err := workertest.Start(t.Context(), Class, workertest.Options{Config: fmt.Sprintf(`{"path": %q, %s}`, path, settings)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
	return w
}

func TestStatements(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	writer := startWorker(t, path, `"max-rows": 2`)
	reader := startWorker(t, path, `"read-only": true`)
	for _, c := range []struct {
		w    *workertest.Worker
		sql  string
		args []any
		want string // the result, or a part of the error
	}{
		{writer, "CREATE TABLE t (n); -- a comment", nil, "[]"},
		{writer, "INSERT INTO t VALUES (?), (?) RETURNING n", []any{math.MaxInt64, "'); --"}, "[map[n:9223372036854775807] map[n:'); --]]"},
		{writer, "INSERT INTO t VALUES (1), (2), (3) RETURNING n", nil, "more than 2 rows"},
		{writer, "DELETE FROM t; SELECT 1", nil, "more than one statement"},
		{reader, "DELETE FROM t", nil, "readonly"},
		{reader, "VACUUM INTO ?", []any{path + ".copy"}, "too many attached"},
		{reader, "SELECT count(*) AS n FROM t", nil, "[map[n:2]]"}, // the failed statements changed nothing
		{reader, "SELECT typeof(?) AS a, typeof(?) AS b, ? AS c", []any{[]byte{}, nil, time.Unix(0, 0)}, "[map[a:blob b:null c:1970-01-01T00:00:00Z]]"},
		{reader, "SELECT sum(value) AS n FROM json_each(?)", []any{[]int{1, 2}}, "[map[n:3]]"},
		{reader, "SELECT ?, ?", []any{1}, "2 parameters, but args has 1"},
		{reader, "SELECT ?", []any{math.NaN()}, "NaN"},
		{reader, "SELECT ?", []any{uint64(math.MaxUint64)}, "cannot represent"},
		{reader, "SELECT 1 AS n, 2 AS n", nil, `two columns are named "n"`},
		{reader, "SELECT CAST(x'ff' AS TEXT)", nil, "not valid UTF-8"},
		{reader, "SELECT 1\x00 WHERE 0", nil, "NUL"},
		{reader, "", nil, "no statement"},
		{writer, "BEGIN", nil, "cannot span tasks"},
	} {
		o := c.w.Run(t.Context(), workertest.Task{Runtime: "sql", Spec: query{c.sql, c.args}})[0]
		if (o.Err == nil && fmt.Sprint(o.Value) != c.want) || (o.Err != nil && !strings.Contains(o.Err.Error(), c.want)) {
			t.Errorf("%q: got %v, %v; want %s", c.sql, o.Value, o.Err, c.want)
		}
	}
}

func TestStatements_Cancel(t *testing.T) {
	w := startWorker(t, filepath.Join(t.TempDir(), "test.db"), `"max-rows": 1`) // its Close waits for the statement
	o := w.Run(t.Context(), workertest.Task{Runtime: "sql", Spec: query{SQL: endless}, Timeout: 200 * time.Millisecond})[0]
	if !errors.Is(o.Err, context.DeadlineExceeded) {
		t.Errorf("got %v, want a timeout", o.Err)
	}
}

func TestReadOnly_MissingDatabase(t *testing.T) {
	config := fmt.Sprintf(`{"path": %q, "read-only": true}`, filepath.Join(t.TempDir(), "missing.db"))
	if _, err := workertest.Start(t.Context(), Class, workertest.Options{Config: config}); err == nil ||
		!strings.Contains(err.Error(), "missing.db") {
		t.Errorf("got %v, want an error that names the file", err)
	}
}
