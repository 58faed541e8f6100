package main

import (
	"fmt"
	"log"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const streamName, consumerName = "jobs", "workers"

// jetStream is a work queue with three copies. It has its best case: one server leads the stream
// and the consumer, and the clients talk to it. Each server is named after its address.
type jetStream struct {
	leader   string
	producer jetstream.JetStream
}

func openNATS() system {
	js := connectNATS(*address)
	var stream jetstream.Stream
	repeat("create the stream", func() (err error) {
		_ = js.DeleteStream(ctx, streamName) // of the last trial, if there was one
		stream, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: streamName, Retention: jetstream.WorkQueuePolicy, Replicas: 3})
		return err
	})
	leader := stream.CachedInfo().Cluster.Leader
	must(stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: consumerName, AckPolicy: jetstream.AckExplicitPolicy}))
	repeat("move the consumer", func() error {
		consumer, err := stream.Consumer(ctx, consumerName)
		if err != nil || consumer.CachedInfo().Cluster.Leader == leader {
			return err
		}
		request := fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, leader)
		_, _ = js.Conn().Request("$JS.API.CONSUMER.LEADER.STEPDOWN."+streamName+"."+consumerName, request, time.Second)
		return fmt.Errorf("%s does not lead it", leader)
	})
	first, _, _ := strings.Cut(*address, ",")
	server := "nats://" + strings.ReplaceAll(leader, "-", ".") + ":" + must(url.Parse(first)).Port()
	return jetStream{server, connectNATS(server)}
}

func connectNATS(servers string) jetstream.JetStream {
	return must(jetstream.New(must(nats.Connect(servers, nats.IgnoreDiscoveredServers())), jetstream.WithDefaultTimeout(20*time.Second)))
}

// repeat calls f until it succeeds. JetStream refuses requests while it elects a leader.
func repeat(what string, f func() error) {
	var err error
	for range 50 {
		if err = f(); err == nil {
			return
		}
		time.Sleep(200 * time.Millisecond)
	}
	log.Fatalf("%s: %v", what, err)
}

func (j jetStream) enqueue(int) { must(j.producer.Publish(ctx, streamName, encoded())) }

func (j jetStream) fill(jobs int) {
	replies := make([]jetstream.PubAckFuture, jobs)
	for i := range replies {
		replies[i] = must(j.producer.PublishAsync(streamName, encoded(), jetstream.WithStallWait(20*time.Second)))
	}
	for _, reply := range replies {
		select {
		case <-reply.Ok():
		case err := <-reply.Err():
			check(err)
		}
	}
}

// work has the defaults: the client holds up to 500 jobs, and the server hands out up to 1,000.
func (j jetStream) work(handle func(payload)) {
	messages := make(chan jetstream.Msg)
	consumer := must(connectNATS(j.leader).Consumer(ctx, streamName, consumerName))
	must(consumer.Consume(func(m jetstream.Msg) { messages <- m }))
	spread(messages, func(m jetstream.Msg) {
		handle(decoded(m.Data()))
		check(m.Ack())
	})
}
