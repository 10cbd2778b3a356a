package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/IBM/sarama"
)

// read prints "TOPIC OFFSET KEY VALUE" for each committed record of partition 0, until the process is killed.
func read(brokers, topic string) error {
	config := sarama.NewConfig()
	config.Version = sarama.V2_3_0_0
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Return.Errors = true
	consumer, err := sarama.NewConsumer(strings.Split(brokers, ","), config)
	if err != nil {
		return err
	}
	partition, err := consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)
	if err != nil {
		return err
	}
	go func() {
		for err := range partition.Errors() {
			fmt.Fprintln(os.Stderr, "sarama:", err)
		}
	}()
	for m := range partition.Messages() {
		if m.Value == nil {
			m.Value = []byte("NULL")
		}
		fmt.Printf("%s %d %s %s\n", topic, m.Offset, m.Key, m.Value)
	}
	return fmt.Errorf("the consumer of %s has stopped", topic)
}
