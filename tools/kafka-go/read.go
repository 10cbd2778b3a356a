package main

import (
	"context"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

// read prints "TOPIC OFFSET KEY VALUE" for each record of partition 0, until the process is killed.
func read(brokers, topic string) {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: strings.Split(brokers, ","), Topic: topic, MaxWait: 2 * time.Second, ErrorLogger: log.Default(),
	})
	for {
		m, err := reader.ReadMessage(context.Background())
		if err != nil {
			log.Print(err)
			continue
		}
		if len(m.Value) == 0 {
			m.Value = []byte("NULL")
		}
		fmt.Printf("%s %d %s %s\n", topic, m.Offset, m.Key, m.Value)
	}
}
