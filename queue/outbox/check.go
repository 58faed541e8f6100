package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
)

// The outbox lives in a database that the user has configured for the application. Some settings would make a relay
// fail silently: it would see no rows, enqueue rows that are later rolled back, or change the text of payloads. The
// checks here find such settings, so that the user gets an error that names the remedy.

// Check tests whether a relay can work with this table and connection. It changes no row. It returns an error
// if:
//   - the table or a column is missing
//   - a privilege is missing
//   - row-level security hides all rows, or prevents all deletes
//   - the database is a replica
//   - the relay would see rows that are not committed
//   - the connection does not use UTF-8, so the database would change the text of payloads
//
// A relay runs the same check, and waits while the check fails. [Table.Status] also warns of settings that can
// hide rows.
func (t Table) Check(ctx context.Context, db *sql.DB) error {
	v, err := t.resolve()
	if err == nil {
		_, err = v.check(ctx, &session{db: db})
	}
	return err
}

func (t table) check(ctx context.Context, db *session) (warnings []string, err error) {
	if err := db.db.PingContext(ctx); err != nil {
		return nil, fmt.Errorf("connect to the database: %w", err)
	}
	if _, err := db.first(ctx, "SELECT "+t.selected(wholePayload, t.ageMS)+" FROM "+t.quoted+" WHERE 1 = 0", nil); err != nil {
		return nil, fmt.Errorf(`read table %s ("kelpie outbox schema %s" prints how to create it): %w`, t.Name, t.Dialect, err)
	}
	if _, err := db.exec(ctx, "UPDATE "+t.quoted+" SET error = NULL WHERE 1 = 0", nil); err != nil {
		return nil, fmt.Errorf("update table %s: %w", t.Name, err)
	}
	if _, err := db.exec(ctx, "DELETE FROM "+t.quoted+" WHERE 1 = 0", nil); err != nil {
		return nil, fmt.Errorf("delete from table %s: %w", t.Name, err)
	}
	switch t.Dialect {
	case MySQL:
		err = t.checkMySQL(ctx, db)
	case SQLite:
		var dirty bool
		if _, err = db.first(ctx, "PRAGMA read_uncommitted", nil, &dirty); dirty {
			err = errUncommitted
		}
	}
	if err != nil {
		return nil, err
	}
	return t.inspect(ctx, db)
}

// inspect adapts the session to the settings that it inherits from the database. It returns a warning for each
// setting that can hide rows, and an error for an encoding that would change them. It needs only the SELECT privilege.
func (t table) inspect(ctx context.Context, db *session) (warnings []string, err error) {
	const notUTF8 = "the connection has the encoding %s, which changes text that is not ASCII: add %s to the address"
	switch t.Dialect {
	case MySQL:
		var encoding sql.NullString // NULL means that results keep the encoding of their column
		_, err = db.first(ctx, "SELECT @@character_set_results", nil, &encoding)
		if encoding.Valid && encoding.String != "utf8mb4" && encoding.String != "binary" {
			return nil, fmt.Errorf(notUTF8, encoding.String, "charset=utf8mb4")
		}
	case Postgres:
		const settings = "SELECT current_setting('default_transaction_isolation'), current_setting('client_encoding'), " +
			"current_setting('server_encoding'), row_security_active(CAST($1 AS text))"
		var level, client, server string
		var secured bool
		if _, err = db.first(ctx, settings, []any{t.quoted}, &level, &client, &server, &secured); err != nil {
			return nil, err
		}
		db.isolate, db.ascii = level == "serializable" || level == "repeatable read", client != "UTF8" || server != "UTF8"
		if client != "UTF8" && server != "SQL_ASCII" { // such a database converts nothing
			return nil, fmt.Errorf(notUTF8, client, "client_encoding=UTF8")
		}
		if secured {
			warnings, err = t.checkPolicies(ctx, db)
		}
	}
	return warnings, err
}

// policies is a query that lists the conditions of row-level security for each privilege (SELECT, UPDATE, DELETE)
// that the user has. Its columns are the privilege, whether the policy is permissive (NULL if the privilege has no
// policy), and the condition.
const policies = `SELECT c.name, p.polpermissive,
  '(' || coalesce(pg_get_expr(p.polqual, p.polrelid), CASE WHEN p.polpermissive THEN 'false' ELSE 'true' END) || ') AND (' ||
  coalesce(CASE WHEN c.name = 'UPDATE' THEN pg_get_expr(p.polwithcheck, p.polrelid) END, 'true') || ')'
FROM (VALUES ('SELECT', 'r'), ('UPDATE', 'w'), ('DELETE', 'd')) c (name, letter)
LEFT JOIN pg_policy p ON p.polrelid = to_regclass(CAST($1 AS text)) AND CAST(p.polcmd AS text) IN ('*', c.letter)
  AND EXISTS (SELECT 1 FROM unnest(p.polroles) r WHERE CASE WHEN r = 0 THEN true ELSE pg_has_role(r, 'USAGE') END)
WHERE has_table_privilege(CAST($1 AS text), c.name)`

// checkPolicies fails if row-level security lets the user read no row or delete no row. It returns a warning if a
// policy may hide some rows.
func (t table) checkPolicies(ctx context.Context, db *session) (warnings []string, err error) {
	granted, permissive, restrictive := map[string]bool{}, map[string][]string{}, map[string]string{}
	err = db.each(ctx, policies, []any{t.quoted}, func(rows *sql.Rows) error {
		var right, condition string
		var permits sql.NullBool
		err := rows.Scan(&right, &permits, &condition)
		if granted[right] = true; permits.Bool {
			permissive[right] = append(permissive[right], condition)
		} else if permits.Valid {
			restrictive[right] += " AND " + condition
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the policies of table %s: %w", t.Name, err)
	}
	const remedy = "connect as its owner or as a role with BYPASSRLS, or create a policy FOR ALL TO this role USING (true)"
	doubtful := ""
	for _, right := range []string{"SELECT", "DELETE", "UPDATE"} {
		admitsAll, admitsSome := !granted[right], !granted[right]
		for _, condition := range permissive[right] {
			var holds sql.NullBool
			// the query fails if the condition refers to a column
			_, err := db.first(ctx, "SELECT "+condition+restrictive[right], nil, &holds)
			admitsAll, admitsSome = admitsAll || err == nil && holds.Bool, admitsSome || err != nil || holds.Bool
		}
		if !admitsSome && right != "UPDATE" { // without UPDATE, good rows are still relayed
			return nil, fmt.Errorf("row-level security of table %s allows no %s of any row: %s", t.Name, right, remedy)
		} else if !admitsAll {
			doubtful = cmp.Or(doubtful, right)
		}
	}
	if doubtful != "" {
		warnings = append(warnings, fmt.Sprintf("row-level security of table %s can hide rows from %s: %s", t.Name, doubtful, remedy))
	}
	return warnings, ctx.Err()
}

var errUncommitted = errors.New("the connection reads uncommitted rows, which may be rolled back: choose another isolation level")

func (t table) checkMySQL(ctx context.Context, db *session) error {
	const variables = "SHOW SESSION VARIABLES WHERE Variable_name IN ('autocommit', 'transaction_isolation', 'tx_isolation')"
	err := db.each(ctx, variables, nil, func(rows *sql.Rows) error {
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
	return db.each(ctx, query, nil, func(rows *sql.Rows) error {
		var engine string
		if err := rows.Scan(&engine); err != nil {
			return err
		}
		return fmt.Errorf("table %s has the engine %s, which cannot roll back: use InnoDB", t.Name, engine)
	})
}
