package sql

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ncruces/go-sqlite3"

	"github.com/gdask/gdask/sdk/worker"
)

// query is the spec of the sql runtime.
type query struct {
	SQL  string `json:"sql" required:"true" doc:"one SQL statement"`
	Args []any  `json:"args" doc:"values for the ? parameters; times are bound as RFC 3339 text in UTC, lists and maps as JSON text"`
}

// run executes one statement. It has a connection of its own, so that it cannot affect other tasks.
func (d *database) run(ctx context.Context, _ worker.Task, q query) (rows []map[string]any, err error) {
	conn, err := d.open(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()

	stmt, err := prepare(conn, q.SQL)
	if err != nil {
		return nil, err
	}

	// Closing an unfinished INSERT ... RETURNING would commit it, although the task failed.
	conn.CommitHook(func() bool { return err == nil })
	defer func() { _ = stmt.Close() }() // only repeats the statement's error

	if err := bind(stmt, q.Args); err != nil {
		return nil, err
	}

	rows, err = d.readRows(stmt)
	if err == nil && !conn.GetAutocommit() {
		return nil, errors.New("a transaction cannot span tasks; each statement commits on its own")
	}
	return rows, err
}

// prepare compiles text. SQLite itself would ignore everything after the first statement.
func prepare(conn *sqlite3.Conn, text string) (*sqlite3.Stmt, error) {
	if strings.ContainsRune(text, 0) {
		return nil, errors.New("sql contains a NUL character; pass such values in args")
	}

	stmt, tail, err := conn.Prepare(text)
	if err != nil {
		return nil, err
	}
	if stmt == nil {
		return nil, errors.New("sql contains no statement")
	}

	if next, _, err := conn.Prepare(tail); next != nil || err != nil {
		return nil, errors.Join(errors.New("sql contains more than one statement; submit a task for each"), next.Close(), stmt.Close())
	}
	return stmt, nil
}

func bind(stmt *sqlite3.Stmt, args []any) error {
	if len(args) != stmt.BindCount() { // SQLite would use NULL for missing ones
		return fmt.Errorf("the statement has %d parameters, but args has %d values", stmt.BindCount(), len(args))
	}

	for i, arg := range args {
		if err := bindValue(stmt, i+1, arg); err != nil {
			return fmt.Errorf("args[%d]: %w", i, err)
		}
	}
	return nil
}

func bindValue(stmt *sqlite3.Stmt, position int, value any) error {
	switch v := value.(type) {
	case nil:
		return stmt.BindNull(position)
	case bool:
		return stmt.BindBool(position, v)
	case int:
		return stmt.BindInt(position, v)
	case float64:
		if math.IsNaN(v) {
			return errors.New("SQLite would store NaN as NULL; pass null if that is intended")
		}
		return stmt.BindFloat(position, v)
	case string:
		return stmt.BindText(position, v)
	case []byte:
		return stmt.BindBlob(position, v)
	case time.Time:
		return stmt.BindText(position, v.UTC().Format(time.RFC3339Nano))
	case []any, map[string]any:
		text, err := json.Marshal(v)
		if err != nil {
			return err
		}
		return stmt.BindRawText(position, text)
	}

	return fmt.Errorf("SQLite cannot represent this %T; pass it as a string", value)
}

func (d *database) readRows(stmt *sqlite3.Stmt) (rows []map[string]any, err error) {
	names := make([]string, stmt.ColumnCount())
	for i := range names {
		names[i] = stmt.ColumnName(i)
		if slices.Contains(names[:i], names[i]) {
			return nil, fmt.Errorf("two columns are named %q; rename one with AS", names[i])
		}
	}

	for stmt.Step() {
		if len(rows) == d.MaxRows {
			return nil, fmt.Errorf("the statement returns more than %d rows; add a LIMIT, or raise max-rows in the class's configuration",
				d.MaxRows)
		}

		values := make([]any, len(names))
		if err := stmt.Columns(values...); err != nil {
			return nil, err
		}

		row := make(map[string]any, len(names))
		for i, name := range names {
			if text, ok := values[i].(string); ok && !utf8.ValidString(text) {
				return nil, fmt.Errorf("column %q holds text that is not valid UTF-8; CAST it AS BLOB", name)
			}
			row[name] = values[i]
		}
		rows = append(rows, row)
	}

	return rows, stmt.Err()
}
