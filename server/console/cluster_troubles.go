package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/admin"
)

// A trouble is a finding about a present problem, as opposed to a risk. examineCluster (cluster.go) calls
// findTroubles after it has counted the partitions and listed the brokers in the clusterBody.

// findTroubles lists the findings, most severe first, and sets the verdict. quorum is nil if it is
// unknown, and offline names the partitions without a leader.
func (b *clusterBody) findTroubles(v *state.View, quorum *kmsg.DescribeQuorumResponseTopicPartition, offline []string, reports []Report) {
	b.findQuorumTroubles(quorum, reports)
	b.findPartitionTroubles(v, offline, reports)
	b.findBrokersOutOfService()
	b.addReportedTroubles(reports)
	b.setVerdict()
}

// addNodeTrouble adds a finding that names no topic, group, user or client.
func (b *clusterBody) addNodeTrouble(severity, where, format string, args ...any) {
	b.Troubles = append(b.Troubles, adminapi.NodeFinding(severity, where, fmt.Sprintf(format, args...)))
}

// addTrouble adds a finding whose text is summary and details. Only the details may name topics.
func (b *clusterBody) addTrouble(severity, where, summary, details string) {
	b.Troubles = append(b.Troubles, adminapi.Finding{Severity: severity, Where: where, What: summary + details, WithoutNames: summary + "."})
}

func (b *clusterBody) findQuorumTroubles(quorum *kmsg.DescribeQuorumResponseTopicPartition, reports []Report) {
	if quorum != nil {
		q := display.QuorumOf(quorum)
		b.Quorum = q.String()
		// MayFail is the number of further voters that the quorum can lose. It is negative without a
		// majority.
		if q.MayFail < 0 {
			b.addNodeTrouble(severityError, "Metadata", "%s. Topics, groups and leaders cannot change until the quorum is restored. %s.",
				b.Quorum, display.QuorumRemedy)
		} else if q.MayFail == 0 && q.Voters > 1 {
			b.addNodeTrouble(severityWarning, "Metadata", "%s.", b.Quorum)
		}
	} else if slices.ContainsFunc(reports, startedWithoutQuorum) {
		b.addNodeTrouble(severityError, "Metadata", "A node that starts without a quorum serves no clients. %s.", display.QuorumRemedy)
	}
}

func startedWithoutQuorum(r Report) bool {
	return r.Broker == id.NoBroker && slices.ContainsFunc(r.Reasons, func(why admin.Reason) bool { return why.Name == "raft" })
}

func (b *clusterBody) findPartitionTroubles(v *state.View, offline []string, reports []Report) {
	const where = "Partitions"
	if n := len(offline); n > 0 {
		b.addTrouble(severityError, where, display.Count(n, "partition")+" without a leader, offline until a replica with all committed records returns",
			fmt.Sprintf(": %s. %s.", display.Abbreviate(offline), b.offlineAdvice))
	}
	for _, loss := range b.losses {
		b.Troubles = append(b.Troubles, adminapi.Finding{Severity: severityError, Where: where, What: loss + ".", WithoutNames: "Records are missing."})
	}
	if n := len(b.underMinISR); n > 0 {
		b.addTrouble(severityError, where, display.Count(n, "partition")+" with fewer in-sync replicas than min.insync.replicas, where acks=all writes fail",
			fmt.Sprintf(": %s. %s", display.Abbreviate(b.underMinISR), b.missingBelowMinISR.explain(v, reports)+b.alone.advise(v, reports)))
	}
	if n := b.Partitions.UnderReplicated - len(b.underMinISR); n > 0 {
		b.addTrouble(severityWarning, where, display.Count(n, "partition")+" under-replicated", ". "+b.missingElsewhere.explain(v, reports))
	}
}

func (b *clusterBody) findBrokersOutOfService() {
	for _, r := range b.brokers {
		if r.ControllerOnly {
			if r.State == stopped || r.State == fenced || r.State == silent {
				b.addNodeTrouble(severityWarning, fmt.Sprintf("Node %d", r.ID), "The controller-only node at %s is out of service. "+
					"It holds no partitions, but ZooKeeper clients may depend on its address.", r.Address)
			}
			continue
		}
		switch r.State {
		case stopped:
			b.addNodeTrouble(r.Severity, fmt.Sprintf("Broker %d", r.ID), "The broker was shut down and is still registered%s.", r.atAddress())
		case fenced:
			b.addNodeTrouble(r.Severity, fmt.Sprintf("Broker %d", r.ID),
				"The broker is running%s, but the controller has fenced it, so it leads no partitions.", r.atAddress())
		case silent:
			b.addNodeTrouble(r.Severity, fmt.Sprintf("Broker %d", r.ID),
				"The broker does not respond%s. "+
					"Check its process, its disks and the network between the nodes.", r.atAddress())
		}
	}
}

// addReportedTroubles adds the problems that the nodes report about themselves.
func (b *clusterBody) addReportedTroubles(reports []Report) {
	for _, r := range reports {
		where := fmt.Sprintf("Broker %d", r.Broker)
		if r.Broker == id.NoBroker {
			where = "This node"
		}
		for _, why := range groupFailedReplicas(r.Reasons) {
			severity := severityWarning
			switch {
			case why.Name == display.ReasonNoLeader, why.Name == display.ReasonMinISR, why.Name == display.ReasonLoss:
				continue // reported above for the whole cluster
			case !r.Serves,
				why.Name == "recovery",
				why.Name == display.ReasonUnavailable,
				why.Name == display.ReasonConflict,
				why.Name == display.ReasonExpired:
				severity = severityError
			}
			details := ": " + strings.TrimSuffix(why.Detail, ".") + "."
			if why.ConcernsOnlyNodes() {
				b.addNodeTrouble(severity, where, "%s%s", why.Name, details)
			} else {
				b.addTrouble(severity, where, why.Name, details)
			}
		}
	}
}

func (b *clusterBody) setVerdict() {
	slices.SortStableFunc(b.Troubles, func(x, y adminapi.Finding) int { return cmp.Compare(x.Severity, y.Severity) }) // "bad" sorts before "care"
	switch n := len(b.Troubles); {
	case n == 0:
		b.Severity, b.Verdict = severityOK, "The cluster is healthy"
	case n == 1:
		b.Severity, b.Verdict = b.Troubles[0].Severity, "1 problem needs attention"
	default:
		b.Severity, b.Verdict = b.Troubles[0].Severity, fmt.Sprintf("%d problems need attention", n)
	}
}
