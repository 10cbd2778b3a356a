// Package display summarizes cluster status (Partitions, Quorum, group types) for the CLI and the web
// console, so that both use the same counts and wording. It does no I/O and keeps no state.
//
// It also defines what the nodes send to those two beyond Kafka's protocol: tagged fields, a group's rebalance
// history, and the names of reasons. A reason is one problem in the response of /healthz, and the doctor is
// `barnabas cluster doctor`.
package display

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Partitions counts partitions by their state.
type Partitions struct {
	All, UnderReplicated, Offline int
	Leads, InSync                 map[int32]int // by broker
}

// Add counts one partition. A negative leader means that it is offline.
func Add[B ~int32](p *Partitions, leader B, replicas, isr []B) {
	if p.Leads == nil {
		p.Leads, p.InSync = map[int32]int{}, map[int32]int{}
	}
	p.All++
	p.Leads[int32(leader)]++
	for _, b := range isr {
		p.InSync[int32(b)]++
	}
	if leader < 0 {
		p.Offline++
	} else if len(isr) < len(replicas) {
		p.UnderReplicated++
	}
}

// Quorum summarizes the health of the Raft quorum, as seen by the responding broker.
type Quorum struct {
	Voters    int `json:"voters"`
	Answering int `json:"answering"` // reachable voters
	MayFail   int `json:"mayFail"`   // further failures tolerated; -1: the quorum is lost
}

// QuorumOf summarizes a DescribeQuorum response.
func QuorumOf(q *kmsg.DescribeQuorumResponseTopicPartition) *Quorum {
	out := &Quorum{Voters: len(q.CurrentVoters)}
	for i := range q.CurrentVoters {
		if Answers(&q.CurrentVoters[i]) {
			out.Answering++
		}
	}
	out.MayFail = max(out.Answering-out.Voters/2-1, -1)
	return out
}

// Answers reports whether a quorum member is reachable.
func Answers(r *kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool {
	return r.LogEndOffset >= 0
}

func (q *Quorum) String() string {
	s := fmt.Sprintf("%d of %s", q.Answering, Count(q.Voters, "voter"))
	switch {
	case q.MayFail < 0:
		return fmt.Sprintf("%s reachable, %d required", s, q.Voters/2+1)
	case q.MayFail == 0:
		return s + " reachable, no failure tolerated"
	}
	return fmt.Sprintf("%s reachable, %s tolerated", s, Count(q.MayFail, "failure"))
}

// Protocols of group members. A group whose members differ is Mixed.
const (
	ZooKeeper = "zookeeper" // by znodes
	Classic   = "classic"   // by JoinGroup
	Consumer  = "consumer"  // by ConsumerGroupHeartbeat (KIP-848)
	Streams   = "streams"   // by StreamsGroupHeartbeat (KIP-1071)
	Share     = "share"     // by ShareGroupHeartbeat (KIP-932)
	Mixed     = "mixed"
)

// GroupKind derives a group's type from its members' protocols. assigned means that the group uses
// server-side assignment, which is known even if it is empty.
func GroupKind(members []string, protocolType string, assigned bool) string {
	kind := ""
	for _, m := range members {
		if kind != "" && kind != m {
			return Mixed
		}
		kind = m
	}
	switch {
	case kind != "" && kind != Classic:
		return kind
	case assigned:
		return Consumer
	case protocolType == "":
		return "offsets only"
	case protocolType != "consumer":
		return protocolType // connect, sr, ...
	}
	return Classic
}

// ZooKeeperHost extracts the address of a ZooKeeper-based member from its client host in
// DescribeGroups. ok is false for other members.
func ZooKeeperHost(clientHost string) (host string, ok bool) {
	host, ok = strings.CutPrefix(clientHost, ZooKeeper)
	return host, ok && (host == "" || host[0] == '/')
}

// RebalanceHistory is the admin port's response to /v1/groups/{group}/rebalances.
type RebalanceHistory struct {
	Group      string      `json:"group"`
	Generation int32       `json:"generation"`
	Rebalances []Rebalance `json:"rebalances"`       // oldest first; in a mixed group, each concerns one kind of member
	Events     []Rebalance `json:"events,omitempty"` // the same history for the whole group, with one entry for each change
	Assignment *Assignment `json:"assignment,omitempty"`
	Stalls     []Stall     `json:"stalls,omitempty"`
	Warnings   []string    `json:"warnings,omitempty"` // whole sentences about the group's present state
}

// KindMixed is the Kind of an event in a group with both kinds of member. Each kind counts its own generations,
// so the event's Generation is 0.
const KindMixed = "mixed"

// Rebalance describes one rebalance and its cause.
type Rebalance struct {
	Time       time.Time `json:"time"`
	Generation int32     `json:"generation"`
	Cause      string    `json:"cause"`
	Why        string    `json:"why"`
	Before     int32     `json:"membersBefore"`
	After      int32     `json:"membersAfter"`
	Joined     []string  `json:"joined,omitempty"`
	Left       []string  `json:"left,omitempty"`
	WaitedMs   int64     `json:"waitedMs"`
	WaitedFor  string    `json:"waitedFor,omitempty"`
	Kind       string    `json:"kind,omitempty"`  // "legacy" for ZooKeeper-based consumers, or KindMixed
	Holds      []string  `json:"holds,omitempty"` // requests delayed by this rebalance
	Moved      []string  `json:"moved,omitempty"` // partitions that the coordinator reassigned
	Notes      []string  `json:"notes,omitempty"` // what else happened in an event of a mixed group
}

// Count formats a number with a pluralized noun, such as "3 voters".
func Count(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%s %s", Thousands(int64(n)), what)
}

// Shorten returns the first items, up to a limit, followed by one that counts the rest.
func Shorten(items []string, limit int) []string {
	if len(items) <= limit {
		return items
	}
	return append(items[:limit:limit], fmt.Sprintf("and %d more", len(items)-limit))
}

// Abbreviate lists up to five names and counts the rest.
func Abbreviate(names []string) string { return strings.Join(Shorten(names, 5), ", ") }

// Thousands writes 1234567 as 1,234,567.
func Thousands[N int | int64](n N) string {
	s, sign := fmt.Sprint(n), ""
	if n < 0 {
		s, sign = s[1:], "-"
	}
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return sign + s
}

// Bytes formats a size in decimal units, such as 1536 as 1.5 KB.
func Bytes(n int64) string {
	const units = "KMGTPE"
	if n < 1000 {
		return fmt.Sprintf("%d B", n)
	}
	v, unit := float64(n), -1
	for v >= 999.5 && unit < len(units)-1 {
		v, unit = v/1000, unit+1
	}
	if v < 9.95 {
		return fmt.Sprintf("%.1f %cB", v, units[unit])
	}
	return fmt.Sprintf("%.0f %cB", v, units[unit])
}
