// Package sql is a worker class with a runtime of its own, "sql", which runs
// statements on an embedded SQLite database. Its workers also run Go and Python tasks.
//
// Select it in a configuration file:
//
//	worker-class: sql
//	plugins:
//	  worker:
//	    sql:
//	      config: {path: /data/sales.db, read-only: true}
//
// A statement's result is a list of rows, each a map from column name to value:
//
//	rows := gdask.Runtime[[]Row]("sql").Submit(client, map[string]any{"sql": text, "args": []any{"north"}})
//	rows = client.submit_runtime("sql", {"sql": text, "args": ["north"]})
//
// In a batch, a placeholder is a number unless it is in quotes:
//
//	gdask submit --runtime sql --array 1-12 -- sql=@month.sql 'args=[{}]'
//
// Every worker opens the path on its own machine, so workers on several machines need
// read-only copies of the database. Like any task, a statement can run more than once, so
// prefer writes that can be repeated, such as INSERT OR REPLACE.
package sql

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ncruces/go-sqlite3"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/worker"
)

// Class is the worker class "sql".
var Class = worker.New("sql", build, worker.Version("0.1.0"), worker.Runtime("sql", (*database).run))

// database is the class's configuration and its executor.
type database struct {
	worker.Passthrough

	Path        string        `json:"path" doc:"database file on the worker's machine; created if missing, unless read-only"`
	ReadOnly    bool          `json:"read-only" doc:"reject statements that write"`
	MaxRows     int           `json:"max-rows" default:"100000" doc:"a statement that returns more rows fails"`
	BusyTimeout time.Duration `json:"busy-timeout" default:"1m" doc:"how long a statement waits for another one's lock"`
}

func build(d *database) (worker.Executor, error) {
	var errs []error
	if d.Path == "" || d.Path == ":memory:" {
		errs = append(errs, sdk.FieldErrorf("path", "must name a database file"))
	}
	if d.MaxRows < 1 {
		errs = append(errs, sdk.FieldErrorf("max-rows", "must be at least 1, got %d", d.MaxRows))
	}
	return d, errors.Join(errs...)
}

// Setup keeps a worker that cannot read the database from joining the cluster.
func (d *database) Setup(ctx context.Context) error {
	_, err := d.run(ctx, worker.Task{}, query{SQL: "SELECT count(*) FROM sqlite_schema"})
	return err
}

// open returns a new connection, whose statements are interrupted when ctx is done.
func (d *database) open(ctx context.Context) (*sqlite3.Conn, error) {
	flags := sqlite3.OPEN_READWRITE | sqlite3.OPEN_CREATE
	if d.ReadOnly {
		flags = sqlite3.OPEN_READONLY
	}

	conn, err := sqlite3.OpenFlags(d.Path, flags)
	if err != nil {
		return nil, fmt.Errorf("cannot open database %s: %w", d.Path, err)
	}

	if d.ReadOnly { // otherwise VACUUM INTO could write files
		conn.Limit(sqlite3.LIMIT_ATTACHED, 0)
	}

	conn.SetInterrupt(ctx)
	if err := conn.BusyTimeout(d.BusyTimeout); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}
