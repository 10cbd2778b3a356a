package state

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Up to 0.11.0, some facts about a group were stored only in the wording of a text. This file reads those texts,
// and writes them for clusters below GroupFieldsLevel, in which nodes of 0.11.0 may read them. They are a stored
// format: never reword one.

const (
	// The endings of ZooKeeperGroup.kafkaDigest. 0.6.0 ends it with another flag, which counts as part of the digest.
	oldFollowsKafka     = " follows=true"
	oldFollowsConsumers = " follows=false"

	// The ending of ZooKeeperGroup.SharedBecause that stands for ListenerFailed.
	oldListenerFailed = "failed to rebalance in a view of its own; " +
		"its rebalance listener may need the whole group's assignment"

	// The destination of a move that has none.
	oldNoDestination = "no ZooKeeper-based member"
)

// OldText returns k as one text, for statepb.PublishViews.KafkaSide below GroupFieldsLevel.
func (k KafkaSide) OldText() string {
	switch {
	case k.Digest == "":
		return ""
	case k.DecidesAssignor:
		return k.Digest + oldFollowsKafka
	}
	return k.Digest + oldFollowsConsumers
}

// parseOldKafkaSide is the inverse of OldText. Any other text is a plain digest.
func parseOldKafkaSide(text string) KafkaSide {
	if digest, ok := strings.CutSuffix(text, oldFollowsKafka); ok {
		return KafkaSide{Digest: digest, DecidesAssignor: true}
	}
	return KafkaSide{Digest: strings.TrimSuffix(text, oldFollowsConsumers)}
}

func parseOldNonconformity(sharedBecause string) Nonconformity {
	if strings.HasSuffix(sharedBecause, oldListenerFailed) {
		return ListenerFailed
	}
	return StrayClaims
}

func isOldRoutineText(text string) bool {
	return text == "the group's Kafka-protocol members changed" ||
		text == "the assignment of the ZooKeeper-based consumers changed"
}

// OldMoveTexts returns moves as text, for statepb.Rebalance.Moved below GroupFieldsLevel.
func OldMoveTexts(moves []*statepb.Move, morePairs int32) (lines []string) {
	for _, m := range moves {
		line := m.Partitions
		if m.From != "" {
			line += " from " + m.From
		}
		lines = append(lines, line+" to "+cmp.Or(m.To, oldNoDestination))
	}
	if morePairs > 0 {
		lines = append(lines, fmt.Sprintf("partitions between %d more pairs of members", morePairs))
	}
	return lines
}

// parseOldRelease returns the move in a line of OldMoveTexts, if it has no destination.
func parseOldRelease(line string) (m Move, ok bool) {
	if line, ok = strings.CutSuffix(line, " to "+oldNoDestination); ok {
		m.Partitions, m.From, ok = strings.Cut(line, " from ") // topic names have no spaces
	}
	return m, ok
}
