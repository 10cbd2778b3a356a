package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// severityNote marks a finding that needs no action.
const severityNote = "note"

// probeTimeout allows for several consecutive syncs of 2 s, which is slow but supported.
const probeTimeout = 8 * time.Second

// diagnosis is the response of /v1/checkup.
type diagnosis struct {
	Brokers       int               `json:"brokers"`
	Topics        int               `json:"topics"`
	MetadataWrite string            `json:"metadataWrite,omitempty"` // committed or failed; "": not tested
	Found         []finding         `json:"found"`
	Backup        *backupapi.Status `json:"backup,omitempty"`
}

// checkup serves `barnabas cluster doctor`: the problems on the cluster page, and risks that do not
// affect clients yet.
func (p *Pages) checkup(w http.ResponseWriter, r *http.Request) {
	d, err := p.diagnose(r)
	code, answer := http.StatusOK, any(d)
	if f := (*pageError)(nil); errors.As(err, &f) {
		code, answer = f.code, map[string]string{"error": f.text}
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(answer) // the client may be gone
}

func (p *Pages) diagnose(r *http.Request) (*diagnosis, error) {
	if v := p.visit(r.Context(), r); !v.mayDescribeCluster() {
		return nil, forbidden(v, acl.OnCluster(acl.Describe))
	}
	// Write first: by the time that a write has timed out, the node with the hung disk has detected it.
	d := p.probe(r.Context())
	ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
	defer cancel()
	v := p.visit(ctx, r)
	b, reports, err := examine(v)
	if err != nil {
		return nil, err
	}
	d.Brokers = b.Size
	d.Topics = b.Topics
	d.Backup = b.Backup
	if b.removed {
		d.Found = b.Troubles
		return d, nil
	}
	found := findRisks(v, b, reports)
	clients, _ := v.node.Clients(ctx)
	found.clients(clients)
	d.Found = append(append(d.Found, b.Troubles...), found.all...)
	return d, nil
}

// findRisks runs the checks that the doctor and the cluster page share, on what examine has just collected.
func findRisks(v *visit, b *clusterBody, reports []Report) *advice {
	found := &advice{view: v.view, self: v.node.Self(), begun: v.now, ended: time.Now()}
	found.brokers(reports)
	found.limits(reports)
	found.versions()
	found.topics()
	found.throttles()
	found.recovery()
	found.racks()
	found.voterRacks(b.brokers)
	found.legacyEndpoints()
	v.view.Legacies(func(g *state.ZooKeeperGroup) bool {
		found.stalledMembers(g)
		return true
	})
	found.fallbacks()
	found.offsetConflicts()
	found.topicsReadByBothSides()
	found.uncoveredHosts(reports)
	found.stalledPartitions(b.stalls)
	return found
}

// probe starts a diagnosis with the outcome of a metadata write.
func (p *Pages) probe(ctx context.Context) *diagnosis {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err := p.node.ProbeMetadata(ctx)
	if err == nil {
		return &diagnosis{MetadataWrite: "committed", Found: []finding{}}
	}
	what := fmt.Sprintf("A test write through this node failed: %v.", err)
	if errors.Is(err, context.DeadlineExceeded) {
		what = fmt.Sprintf("A test write through this node did not complete within %s. "+
			"Offset commits, rebalances and leader elections depend on such writes. "+
			"Check the disks and network of this node and of the voters.", probeTimeout)
	}
	return &diagnosis{MetadataWrite: "failed", Found: []finding{{severityError, "Metadata", what}}}
}

// advice collects the findings of a checkup.
type advice struct {
	view         *state.View
	self         id.BrokerID
	begun, ended time.Time // interval in which the reports were collected
	all          []finding
}

func (a *advice) add(severity, where, format string, args ...any) {
	a.all = append(a.all, finding{severity, where, fmt.Sprintf(format, args...)})
}

const (
	clockMayDiffer = time.Second
	enoughFiles    = 4096
)

// brokers looks at configuration, disks, clocks and limits.
func (a *advice) brokers(reports []Report) {
	for _, r := range reports {
		where := fmt.Sprintf("Broker %d", r.Broker)
		if r.OldFiles != "" {
			a.add(severityNote, where, "%s", r.OldFiles)
		}
		for _, finding := range slices.Concat(r.Withheld, r.Uncleanable) {
			a.add(severityWarning, where, "%s", finding)
		}
		for _, warning := range r.Warnings {
			a.add(severityWarning, where, "configuration: %s.", strings.TrimSuffix(warning, "."))
		}
		for _, d := range r.Disks {
			if d.Total > 0 && d.Free > 0 && d.Free < d.Total/10 {
				a.add(severityWarning, where, "%s has %s free of %s. Reduce retention (retention.bytes, retention.ms) or add a disk.",
					d.Dir, inBytes(d.Free), inBytes(d.Total))
			}
		}
		if r.Clock > 0 {
			brokerTime := time.UnixMilli(r.Clock)
			if ahead := brokerTime.Sub(a.ended); ahead > clockMayDiffer {
				a.add(severityWarning, where, "Its clock is %s ahead of that of broker %d. "+
					"Synchronize both with NTP: record timestamps depend on it.",
					ahead.Round(time.Second), a.self)
			} else if behind := a.begun.Sub(brokerTime); behind > clockMayDiffer {
				a.add(severityWarning, where, "Its clock is %s behind that of broker %d. "+
					"Synchronize both with NTP: record timestamps depend on it.",
					behind.Round(time.Second), a.self)
			}
		}
		if r.Files > 0 && r.Files < enoughFiles {
			a.add(severityWarning, where, "The open file limit is %s, and each connection uses one file descriptor. "+
				"Raise it (ulimit -n, or LimitNOFILE= in the systemd unit).", number(r.Files))
		}
		if r.Limits == nil { // an older build
			a.checkUsage(where, "Offsets, groups, transactional ids and settings", a.view.ClientBytes(), usage.MetadataKey, r.MaxMetadata)
			a.checkUsage(where, "Znodes", a.view.ZnodeBytes(), usage.ZnodesKey, r.MaxZnodes)
		}
	}
}

// checkUsage warns when usage exceeds 90% of a limit.
func (a *advice) checkUsage(where, what string, taken int, setting string, most int) {
	if most > 0 && taken > most/10*9 {
		a.add(severityWarning, where, "%s use %s; new ones are rejected above %s. Delete some, or raise %s.",
			what, inBytes(int64(taken)), inBytes(int64(most)), setting)
	}
}

// versions reports an incomplete upgrade.
func (a *advice) versions() {
	builds := map[string][]string{}                // broker IDs by version
	level := uint32(0)                             // the highest feature level that all brokers support
	for i, b := range a.view.RegisteredBrokers() { // includes offline brokers, which must support the level to rejoin
		if b.Directory != "" { // else a migration left it out, and it has never run
			builds[b.Build] = append(builds[b.Build], fmt.Sprint(b.ID))
		}
		if i == 0 || b.MaxLevel < level {
			level = b.MaxLevel
		}
	}
	if len(builds) > 1 {
		var each []string
		for build, of := range builds {
			each = append(each, fmt.Sprintf("%s on %s", build, strings.Join(of, ", ")))
		}
		slices.Sort(each)
		a.add(severityWarning, "Versions", "Brokers run different versions: %s. Complete the upgrade.", strings.Join(each, "; "))
	}
	if level > a.view.Level() {
		a.add(severityNote, "Versions", "All brokers support feature level %d, and the cluster is at %d. "+
			"Run `barnabas cluster level` to enable the new features. This rules out a downgrade.",
			level, a.view.Level())
	}
}

// topics reports topics that cannot tolerate the loss of one broker.
func (a *advice) topics() {
	brokers := len(state.WithBrokerRole(a.view.LiveBrokers()))
	if brokers < 2 {
		return
	}
	var single, strict []string
	a.view.Topics(func(t *state.Topic) bool {
		if state.InternalTopic(t.Name) {
			return true
		}
		least := &state.Partition{} // the partition with the lowest replication factor
		a.view.Partitions(t.Name, func(_ int32, p *state.Partition) bool {
			if least.Replicas == nil || p.Copies() < least.Copies() {
				least = p
			}
			return true
		})
		switch {
		case least.Copies() == 1:
			single = append(single, t.Name)
		case least.Leader != id.NoBroker && a.view.MinISR(t.Name, least) == least.Copies():
			strict = append(strict, t.Name)
		}
		return true
	})
	if len(single) > 0 {
		factor, when := min(len(state.WithBrokerRole(a.view.RegisteredBrokers())), 3), ""
		if factor > brokers {
			when = fmt.Sprintf(", once %d brokers are live", factor)
		}
		a.add(severityWarning, "Topics", "%s with replication factor 1, where a disk failure loses records: %s. "+
			"Add replicas with %s%s.", display.Count(len(single), "topic"), display.Abbreviate(single),
			shell.Barnabas("topic reassign", "TOPIC").With("--replication-factor", factor).Flag("--yes").Code(), when)
	}
	if len(strict) > 0 {
		a.add(severityWarning, "Topics",
			"%s with min.insync.replicas equal to the replication factor, "+
				"where acks=all writes fail during any broker restart: %s. "+
				"Lower min.insync.replicas or add replicas with `barnabas topic reassign`.",
			display.Count(len(strict), "topic"), display.Abbreviate(strict))
	}
}

// clients reports clients that Apache Kafka 4 does not support.
func (a *advice) clients(all []Client) {
	old := map[string]bool{}
	for _, c := range all {
		if c.Old != "" {
			old[c.ID+" at "+c.Host] = true
		}
	}
	if len(old) > 0 {
		names := slices.Sorted(maps.Keys(old))
		a.add(severityNote, "Clients", "%s that Apache Kafka 4 does not support: %s. "+
			"See the Clients page of the console.",
			display.Count(len(names), "client"), display.Abbreviate(names))
	}
}
