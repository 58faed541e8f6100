package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
)

// Status is what a table holds.
type Status struct {
	Pending  int64      `json:"pending"`   // rows that wait for a relay
	OldestMS int64      `json:"oldest_ms"` // the age of the first of them; 0 without one
	Bad      int64      `json:"bad"`       // rows with an error
	Errors   []RowError `json:"errors"`    // of the first 20 of these
}

// RowError says why a row makes no job.
type RowError struct {
	Seq   int64  `json:"seq"`
	Error string `json:"error"`
}

// Status counts the rows of the table. It needs only the right SELECT.
func (t Table) Status(ctx context.Context, db *sql.DB) (Status, error) {
	v, err := t.resolve()
	if err != nil {
		return Status{}, err
	}
	s, err := v.count(ctx, db)
	if err == nil && s.Bad > 0 {
		err = each(ctx, db, "SELECT seq, error FROM "+v.quoted+" WHERE error IS NOT NULL ORDER BY seq LIMIT 20", func(rows *sql.Rows) error {
			var e RowError
			err := rows.Scan(&e.Seq, &e.Error)
			s.Errors = append(s.Errors, e)
			return err
		})
	}
	if err != nil {
		return Status{}, fmt.Errorf("read table %s: %w", v.Name, err)
	}
	return s, nil
}

// count returns the status without the errors.
func (t table) count(ctx context.Context, db *sql.DB) (Status, error) {
	s := Status{Errors: []RowError{}}
	var age sql.NullFloat64
	err := db.QueryRowContext(ctx, "SELECT count(*) - count(error), count(error), "+
		"(SELECT "+t.ageMS+" FROM "+t.quoted+" WHERE "+isPending+" ORDER BY seq LIMIT 1) FROM "+t.quoted).Scan(&s.Pending, &s.Bad, &age)
	s.OldestMS = max(int64(age.Float64), 0)
	return s, err
}

// each calls scan for each row of a query.
func each(ctx context.Context, db *sql.DB, query string, scan func(*sql.Rows) error) error {
	rows, err := db.QueryContext(ctx, query)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := scan(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

// Check returns why a relay cannot work with this table and connection: the table or a column is
// missing, a right is missing, the database is a replica, or the relay would see rows that are not
// committed. It changes no row. A relay calls it too, and waits while it fails.
func (t Table) Check(ctx context.Context, db *sql.DB) error {
	v, err := t.resolve()
	if err != nil {
		return err
	}
	if err := db.PingContext(ctx); err != nil {
		return fmt.Errorf("connect to the database: %w", err)
	}
	read := "SELECT " + readColumns + ", " + v.ageMS + ", error FROM " + v.quoted + " WHERE 1 = 0"
	if err := each(ctx, db, read, nil); err != nil {
		return fmt.Errorf(`read table %s ("kelpie outbox schema %s" prints how to create it): %w`, v.Name, v.Dialect, err)
	}
	if _, err := db.ExecContext(ctx, "UPDATE "+v.quoted+" SET error = NULL WHERE 1 = 0"); err != nil {
		return fmt.Errorf("update table %s: %w", v.Name, err)
	}
	if _, err := db.ExecContext(ctx, "DELETE FROM "+v.quoted+" WHERE 1 = 0"); err != nil {
		return fmt.Errorf("delete from table %s: %w", v.Name, err)
	}
	switch v.Dialect {
	case MySQL:
		return v.checkMySQL(ctx, db)
	case SQLite:
		var dirty bool
		if err = db.QueryRowContext(ctx, "PRAGMA read_uncommitted").Scan(&dirty); dirty {
			return errUncommitted
		}
	}
	return err
}

var errUncommitted = errors.New("the connection reads uncommitted rows, which may be rolled back: choose another isolation level")

func (t table) checkMySQL(ctx context.Context, db *sql.DB) error {
	const variables = "SHOW SESSION VARIABLES WHERE Variable_name IN ('autocommit', 'transaction_isolation', 'tx_isolation')"
	err := each(ctx, db, variables, func(rows *sql.Rows) error {
		var name, value string
		switch err := rows.Scan(&name, &value); {
		case value == "READ-UNCOMMITTED":
			return errUncommitted
		case name == "autocommit" && value == "OFF":
			return errors.New("autocommit is off, so the relay could neither see new rows nor delete any: add autocommit=1 to the address")
		default:
			return err
		}
	})
	if err != nil {
		return err
	}
	schema, name := "database()", t.Name
	if before, after, ok := strings.Cut(t.Name, "."); ok {
		schema, name = "'"+before+"'", after // resolve has checked both
	}
	query := "SELECT t.engine FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine " +
		"WHERE e.transactions = 'NO' AND t.table_schema = " + schema + " AND t.table_name = '" + name + "'"
	return each(ctx, db, query, func(rows *sql.Rows) error {
		var engine string
		if err := rows.Scan(&engine); err != nil {
			return err
		}
		return fmt.Errorf("table %s has the engine %s, which cannot roll back: use InnoDB", t.Name, engine)
	})
}
