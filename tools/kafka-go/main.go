// Command kafka-go is a consumer group member for tests, built on segmentio/kafka-go. It prints
// {"partition":p,"offset":o} for each record, commits every 200 ms, and leaves the group when its
// standard input closes. Usage: kafka-go BROKERS GROUP TOPIC.
//
// "kafka-go --read BROKERS TOPIC" prints the records of a topic instead, without a group.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatalf("want BROKERS GROUP TOPIC, got %q", os.Args[1:])
	}
	if os.Args[1] == "--read" {
		read(os.Args[2], os.Args[3])
		return
	}
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: strings.Split(os.Args[1], ","), GroupID: os.Args[2], Topic: os.Args[3],
		SessionTimeout: 6 * time.Second, HeartbeatInterval: 500 * time.Millisecond,
		CommitInterval: 200 * time.Millisecond, MaxWait: 500 * time.Millisecond, ErrorLogger: log.Default(),
	})
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	for ctx.Err() == nil {
		m, err := reader.ReadMessage(ctx)
		if err != nil {
			log.Print(err)
			continue
		}
		fmt.Printf("{\"partition\":%d,\"offset\":%d}\n", m.Partition, m.Offset)
	}
	if err := reader.Close(); err != nil {
		log.Fatal(err)
	}
}
