package lagwatch

import (
	"math"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestStorableBytesIncludeGrowth(t *testing.T) {
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	im.AddBroker(state.Broker{ID: 1})
	rows := []state.Partition{{Replicas: []id.BrokerID{1}, Growth: conversion.Growth{{End: 10, Bytes: 440}}}}
	if err := im.AddTopic("t", id.TopicID{1}, rows); err != nil {
		t.Fatal(err)
	}
	v, tp := im.Finish().View(), id.TopicPartition{Topic: "t"}
	for limit, want := range map[int64]int64{-1: 0, 1000: 1440, math.MaxInt64: math.MaxInt64} {
		if got := storableBytes(v, tp, state.SizeLimit{Bytes: limit, Scaled: 3000}); got != want {
			t.Errorf("with a limit of %d: got %d, want %d", limit, got, want)
		}
	}
	if got := storableBytes(state.New().View(), tp, state.SizeLimit{Bytes: 1000, Scaled: 3000}); got != 3000 {
		t.Errorf("below the feature level: got %d, want the scaled limit", got)
	}
}
