// Llm calls the rate-limited API of a language model from jobs. It embeds many texts in one call, and
// streams answers. docs/guides/limited-api.md explains it.
package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	_ "modernc.org/sqlite"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

const usage = "usage: llm work | llm edit TENANT ID VERSION TEXT | llm ask TENANT QUESTION"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	if err := run(ctx, cmp.Or(os.Getenv("KELPIE_REDIS"), "redis://127.0.0.1:6379"), os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, redis string, args []string) error {
	if len(args) == 1 && args[0] == "work" {
		return work(ctx, redis)
	}
	rdb, err := queue.Open(redis)
	if err != nil {
		return err
	}
	defer rdb.Close()
	client, err := queue.New(rdb, queue.Options{})
	if err != nil {
		return err
	}
	defer client.Close()

	switch {
	case len(args) == 5 && args[0] == "edit":
		version, err := strconv.Atoi(args[3])
		if err != nil {
			return fmt.Errorf("VERSION: %w", err)
		}
		_, err = edited(ctx, client, args[1], Text{ID: args[2], Version: version, Body: args[4]}, time.Now())
		return err
	case len(args) == 3 && args[0] == "ask":
		return ask(ctx, client, args[1], args[2], os.Stdout)
	}
	return errors.New(usage)
}

// work runs jobs until ctx ends.
func work(ctx context.Context, redis string) error {
	db, err := openIndex(ctx, "index.db")
	if err != nil {
		return err
	}
	defer db.Close()
	url := os.Getenv("LLM_API")
	if url == "" {
		fake := httptest.NewServer(http.HandlerFunc(fakeAPI))
		defer fake.Close()
		url = fake.URL
	}
	config := node.Config{Redis: redis, Gossip: os.Getenv("KELPIE_GOSSIP")}
	n, err := newNode(config, &app{api: API{URL: url}, db: db, wait: 2 * time.Second})
	if err != nil {
		return err
	}
	return n.Run(ctx)
}

// openIndex opens the table of vectors, which is the product of the jobs. It has no state of theirs.
func openIndex(ctx context.Context, file string) (*sql.DB, error) {
	db, err := sql.Open("sqlite", file+"?_pragma=busy_timeout(10000)&_pragma=journal_mode(wal)")
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(1) // SQLite has one writer
	const schema = `CREATE TABLE IF NOT EXISTS vectors (tenant TEXT, id TEXT, version INTEGER, vector TEXT, PRIMARY KEY (tenant, id))`
	if _, err := db.ExecContext(ctx, schema); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}
