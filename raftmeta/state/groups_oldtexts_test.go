package state

import (
	"slices"
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The texts in this file are those of 0.11.0, and must not change.

func TestOldKafkaSide(t *testing.T) {
	for text, want := range map[string]KafkaSide{
		"":                                   {},
		"classic generation 3 follows=false": {Digest: "classic generation 3"},
		"classic generation 3 follows=true":  {Digest: "classic generation 3", DecidesAssignor: true},
	} {
		if got := (&ZooKeeperGroup{Coordinated: true, kafkaDigest: text}).KafkaSide(); got != want {
			t.Errorf("%q is read as %+v", text, got)
		}
		if got := want.OldText(); got != text {
			t.Errorf("%q is written as %q", text, got)
		}
	}
}

// Version 0.6.0 ends the digest with whether a Kafka-protocol member asks for range.
func TestStoredRangeRequestDoesNotChangeTheAssignor(t *testing.T) {
	if got := (&ZooKeeperGroup{Coordinated: true, kafkaDigest: "digesttrue"}).KafkaSide(); got != (KafkaSide{Digest: "digesttrue"}) {
		t.Errorf("got %+v", got)
	}
}

func TestOldNonconformity(t *testing.T) {
	const failed = "member g_a failed to rebalance in a view of its own; its rebalance listener may need the whole group's assignment"
	for text, want := range map[string]Nonconformity{
		failed: ListenerFailed,
		"member g_a did not claim its assigned partitions as the JVM consumer does": StrayClaims,
		"member g_b uses kafka-node": StrayClaims,
	} {
		if got := (&ZooKeeperGroup{SharedBecause: text}).Nonconformity(); got != want {
			t.Errorf("%q is read as %d", text, got)
		}
	}
	if got := (&ZooKeeperGroup{SharedBecause: failed, nonconformity: StrayClaims}).Nonconformity(); got != StrayClaims {
		t.Errorf("the text overrides the field: %d", got)
	}
}

func TestOldRoutineTexts(t *testing.T) {
	for text, want := range map[string]bool{
		"the group's Kafka-protocol members changed":              true,
		"the assignment of the ZooKeeper-based consumers changed": true,
		"the last ZooKeeper-based consumer left":                  false,
	} {
		if got := (&Rebalance{Text: text}).IsRoutine(); got != want {
			t.Errorf("%q is routine: %v", text, got)
		}
	}
}

func TestOldMoves(t *testing.T) {
	moves := []*pb.Move{{Partitions: "t-0, t-1", From: "a", To: "b"}, {Partitions: "9 of the partitions", From: "a from x"}, {Partitions: "t-2", To: "b"}}
	texts := []string{"t-0, t-1 from a to b", "9 of the partitions from a from x to no ZooKeeper-based member", "t-2 to b",
		"partitions between 2 more pairs of members"}
	if got := OldMoveTexts(moves, 2); !slices.Equal(got, texts) {
		t.Errorf("written as %q", got)
	}
	for name, r := range map[string]*Rebalance{
		"text":   new(Rebalance).WithDetails(GroupFieldsLevel-1, &pb.Rebalance{Moved: texts}),
		"fields": new(Rebalance).WithDetails(GroupFieldsLevel, &pb.Rebalance{Moves: moves, MorePairs: 2}),
	} {
		if got := r.Moved(); !slices.Equal(got, texts) {
			t.Errorf("%s: %q", name, got)
		}
		want := slices.Clone(texts)
		want[1] = "a from x releases 9 of the partitions"
		if got := r.MovedWith(func(m Move) string { return m.From + " releases " + m.Partitions }); !slices.Equal(got, want) {
			t.Errorf("%s, reworded: %q", name, got)
		}
	}
}
