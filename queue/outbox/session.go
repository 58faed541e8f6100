package outbox

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"unicode"
)

// session runs a relay's SQL statements on the application's database. That database is configured for the
// application, and two settings of PostgreSQL would break a relay: a high default isolation level, and an encoding
// other than UTF-8. The check of the table (check.go) detects them, and sets the fields below so that the session
// works around them.
type session struct {
	db *sql.DB
	// isolate runs each statement in its own transaction at READ COMMITTED. At a higher isolation level, PostgreSQL
	// would let relays abort each other and the transactions of the application. The level is not set as a
	// parameter of the connection, because PgBouncer does not accept that.
	isolate bool
	ascii   bool // the database may be unable to store characters outside ASCII
}

// runner is *sql.DB or *sql.Tx.
type runner interface {
	Execer
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

func (s *session) run(ctx context.Context, statement func(runner) error) error {
	if !s.isolate {
		return statement(s.db)
	}
	tx, err := s.db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := statement(tx); err != nil {
		return err
	}
	return tx.Commit()
}

// exec runs a statement, and returns the number of rows that it changed.
func (s *session) exec(ctx context.Context, text string, args []any) (n int64, err error) {
	err = s.run(ctx, func(r runner) error {
		if s.isolate { // a relay that pauses before its commit must not keep rows locked
			if _, err := r.ExecContext(ctx, "SET LOCAL idle_in_transaction_session_timeout = '5s'"); err != nil {
				return err
			}
		}
		result, err := r.ExecContext(ctx, text, args...)
		if err == nil {
			n, err = result.RowsAffected()
		}
		return err
	})
	return n, err
}

// errEnough is returned by a scan function to make the method each stop early without an error.
var errEnough = errors.New("enough rows")

// each calls scan for each row of a query.
func (s *session) each(ctx context.Context, text string, args []any, scan func(*sql.Rows) error) error {
	return s.run(ctx, func(r runner) error {
		rows, err := r.QueryContext(ctx, text, args...)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			if err := scan(rows); errors.Is(err, errEnough) {
				break
			} else if err != nil {
				return err
			}
		}
		return rows.Err()
	})
}

// first runs a query that returns at most one row, and scans that row into values.
func (s *session) first(ctx context.Context, text string, args []any, values ...any) (found bool, err error) {
	err = s.each(ctx, text, args, func(rows *sql.Rows) error {
		found = true
		return rows.Scan(values...)
	})
	return found, err
}

// storable replaces each character that a text column might refuse by a question mark.
func (s *session) storable(text string) string {
	return strings.Map(func(c rune) rune {
		if c == 0 || c == unicode.ReplacementChar || s.ascii && c > unicode.MaxASCII {
			return '?'
		}
		return c
	}, text)
}
