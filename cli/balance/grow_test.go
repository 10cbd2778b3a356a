package balance

import (
	"fmt"
	"testing"
)

func TestGrowKeepsReplicasAndSpreadsNewOnes(t *testing.T) {
	brokers := []Broker{{ID: 1, Rack: "a"}, {ID: 2, Rack: "a"}, {ID: 3, Rack: "b"}, {ID: 4, Rack: "b"}}
	parts := []Partition{{Number: 0, Replicas: []int32{1}}, {Number: 1, Replicas: []int32{1}}, {Number: 2, Replicas: []int32{3, 4}}}
	var targets [][]int32
	for _, m := range Grow(parts, parts, brokers, 2) {
		targets = append(targets, m.To)
	}
	if got, want := fmt.Sprint(targets), "[[1 3] [1 4]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
