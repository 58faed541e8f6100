package main

import (
	"log"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	quorumQueue = "jobs"
	prefetch    = 300
)

// rabbitMQ is a quorum queue with three copies and publisher confirms. The clients talk to its leader.
type rabbitMQ struct{ producer *amqp.Channel }

func openRabbitMQ() system {
	producer := must(must(amqp.Dial(*address)).Channel())
	must(producer.QueueDelete(quorumQueue, false, false, false))
	must(producer.QueueDeclare(quorumQueue, true, false, false, false, amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": 3}))
	check(producer.Confirm(false))
	return rabbitMQ{producer}
}

func (r rabbitMQ) enqueue(int) { r.fill(1) }

func (r rabbitMQ) fill(jobs int) {
	replies := make([]*amqp.DeferredConfirmation, jobs)
	for i := range replies {
		message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: encoded()}
		replies[i] = must(r.producer.PublishWithDeferredConfirm("", quorumQueue, false, false, message))
	}
	for _, reply := range replies {
		if !reply.Wait() {
			log.Fatal("RabbitMQ has refused a job")
		}
	}
}

func (rabbitMQ) work(handle func(payload)) {
	consumer := must(must(amqp.Dial(*address)).Channel())
	check(consumer.Qos(prefetch, 0, false))
	spread(must(consumer.Consume(quorumQueue, "", false, false, false, false, nil)), func(m amqp.Delivery) {
		handle(decoded(m.Body))
		check(m.Ack(false))
	})
}
