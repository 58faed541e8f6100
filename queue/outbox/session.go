package outbox

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"unicode"
)

// session runs statements. table.inspect adapts it to the settings of the database.
type session struct {
	db *sql.DB
	// isolate gives each statement a transaction at READ COMMITTED. At a higher level of PostgreSQL
	// relays would abort each other, and transactions of the application. PgBouncer takes no
	// parameter for that.
	isolate bool
	ascii   bool // the database may be unable to store other characters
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

// exec returns the number of changed rows.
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

// errEnough ends each without an error.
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

// first runs a query with at most one row.
func (s *session) first(ctx context.Context, text string, args []any, values ...any) (found bool, err error) {
	err = s.each(ctx, text, args, func(rows *sql.Rows) error {
		found = true
		return rows.Scan(values...)
	})
	return found, err
}

// storable replaces the characters that a text column would refuse.
func (s *session) storable(text string) string {
	return strings.Map(func(c rune) rune {
		if c == 0 || c == unicode.ReplacementChar || s.ascii && c > unicode.MaxASCII {
			return '?'
		}
		return c
	}, text)
}
