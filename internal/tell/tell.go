// Package tell has what the verbs and the console both say of a cluster, so that they count alike and use the same words. It is pure.
package tell

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Partitions counts partitions by their state.
type Partitions struct {
	All, UnderReplicated, Offline int
	Leads, InSync                 map[int32]int // by broker
}

// Add counts one more. No leader is a negative one.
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

// Quorum is who decides about the cluster's metadata, as the broker that answered sees it.
type Quorum struct {
	Voters    int `json:"voters"`
	Answering int `json:"answering"` // of the voters
	MayFail   int `json:"mayFail"`   // more of them, before nothing can be decided any more; -1: it is so already
}

// QuorumOf counts by what DescribeQuorum answers.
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

// Answers says whether a member of the quorum does.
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

// Kinds of members, and of groups whose members are all of one kind.
const (
	ZooKeeper = "zookeeper" // by znodes
	Classic   = "classic"   // by JoinGroup
	Consumer  = "consumer"  // by ConsumerGroupHeartbeat (KIP-848)
	Streams   = "streams"   // by StreamsGroupHeartbeat (KIP-1071)
	Share     = "share"     // by ShareGroupHeartbeat (KIP-932)
	Mixed     = "mixed"
)

// GroupKind is a group's kind by those of its members. assigned says that the coordinator assigns, though there may be no member.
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

// ZooKeeperHost is the address of a member by znodes, by what DescribeGroups says of its host; ok is false for any other.
func ZooKeeperHost(clientHost string) (host string, ok bool) {
	host, ok = strings.CutPrefix(clientHost, ZooKeeper)
	return host, ok && (host == "" || host[0] == '/')
}

// Count says how many there are of something.
func Count(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%s %s", Thousands(int64(n)), what)
}

// Thousands writes 1234567 as 1,234,567.
func Thousands(n int64) string {
	s, sign := fmt.Sprint(n), ""
	if n < 0 {
		s, sign = s[1:], "-"
	}
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return sign + s
}
