package outbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"time"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

type Mail struct{ To string }

var sendMail = queue.Define[Mail]("mail.send")

var box = outbox.Table{Dialect: outbox.Postgres}

func placeOrder(ctx context.Context, tx *sql.Tx, customer string) error {
	if _, err := tx.ExecContext(ctx, "INSERT INTO orders (customer) VALUES ($1)", customer); err != nil {
		return err
	}
	mail, err := sendMail.Request(Mail{To: customer})
	if err != nil {
		return err
	}
	_, err = box.Enqueue(ctx, tx, mail)
	return err
}

// The order and its mail are committed together, or not at all.
func Example() {
	ctx := context.Background()
	db, err := sql.Open("pgx", "postgres://shop@db/shop") // the program imports the driver
	if err != nil {
		log.Fatal(err)
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer tx.Rollback()
	if err = placeOrder(ctx, tx, "ada@example.org"); err == nil {
		err = tx.Commit()
	}
	if err != nil {
		log.Print(err)
	}
}

func ExampleTable_Insert() {
	mail, err := sendMail.Request(Mail{To: "ada@example.org"}, queue.JobOptions{Delay: 90 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	s, err := box.Insert(mail)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(s.SQL) // for example tx.Exec(ctx, s.SQL, s.Args...) of pgx
	fmt.Println(s.Args[1:]...)
	// Output:
	// INSERT INTO "kelpie_outbox" (uuid, kind, queue, payload, options) VALUES (CAST($1 AS uuid), $2, $3, $4, $5)
	// mail.send default {"To":"ada@example.org"} {"delay":"1m30s","meta":{"kelpie.type":"ctU71"}}
}
