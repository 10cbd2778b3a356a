package console

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/doctor"
)

// This file builds the console's home page from the metadata and from a Report, in which each node describes its own
// health. cluster_troubles.go derives the present problems from those, and package doctor the risks.

var clusterPage = page{"GET /{$}", "cluster", showCluster}

// The severities of findings and states, which are also CSS classes.
const (
	severityOK      = "good"
	severityWarning = adminapi.SeverityWarning
	severityError   = adminapi.SeverityError
)

// States of brokers that are out of service.
const (
	stopped = "Stopped"
	silent  = "Unreachable"
	fenced  = "Fenced" // it runs, but the controller treats it as down
)

// clusterBody is what the page of the cluster shows.
type clusterBody struct {
	losses        []string // one description for each partition that lost records on every replica
	stalls        []display.Stall
	offlineAdvice string // for the first partition without a leader

	Severity, Verdict string
	Troubles          []adminapi.Finding // current problems, most severe first
	Warnings          []adminapi.Finding // risks that do not affect clients yet
	WarningRows       []warningRow       // the first of Warnings
	HasMoreWarnings   bool               // than WarningRows has
	Figures           []figure
	Brokers           *list[brokerRow]
	Moves             *list[move]
	Log               *list[logMember] // the members of the quorum that are not in Brokers; nil if it is unknown
	Size, Topics      int              // numbers of brokers and topics
	Partitions        display.Partitions
	Quorum            string // empty if unknown
	Term              int32  // 0 if unknown
	Level             uint32
	Index             id.Index
	Backup            *backupapi.Status // nil without an object store

	brokers            []brokerRow
	underMinISR        []string    // partitions that have a leader, and too few replicas in sync for acks=all
	missingBelowMinISR outOfSync   // the brokers that are missing from the ISRs of underMinISR
	missingElsewhere   outOfSync   // those missing from the ISRs of other partitions that have a leader
	alone              soleMembers // of the partitions in underMinISR
	removed            bool        // this node was removed from the cluster
}

type brokerRow struct {
	ID                    id.BrokerID
	Address, Rack         string
	Build                 string
	Severity, State       string
	Reasons               string // why it is degraded
	Controller, Votes     bool
	ControllerOnly        bool
	Leads, InSync         int
	Written, Read, Stored int64 // -1: unknown
	Free                  int64 // on all of its disks; -1: unknown

	log *logMember // nil if the quorum is unknown or lacks this node
}

// showCluster is the equivalent of `barnabas cluster status`, plus each node's health and load.
func showCluster(v *visit) (string, any, error) {
	b, reports, err := examineCluster(v)
	if err != nil {
		return "", nil, err
	}
	if !b.removed {
		b.addWarnings(doctor.Check(doctorInput(v, b, reports)))
	}
	b.Brokers = newList(v, "", "Brokers", b.brokers,
		func(r *brokerRow) string { return fmt.Sprint(r.ID, " ", r.Address, " ", r.Rack, " ", r.State) },
		[]column[brokerRow]{
			{name: "Broker", render: (*brokerRow).who},
			{name: "State", render: func(r *brokerRow) cell { return inState(r.Severity, r.State).and(r.Reasons).and(r.role()) }},
			{
				name:   "Leaders",
				help:   "Partitions that this broker leads",
				class:  "n",
				render: func(r *brokerRow) cell { return text(number(r.Leads)) },
			},
			{
				name:   "In sync",
				help:   "In-sync replicas on this broker",
				class:  "n wide",
				render: func(r *brokerRow) cell { return text(number(r.InSync)) },
			},
			{name: "Bytes in", class: "n wide", render: func(r *brokerRow) cell { return eachSecond(r.Written) }},
			{name: "Bytes out", class: "n wide", render: func(r *brokerRow) cell { return eachSecond(r.Read) }},
			{name: "Size", class: "n", render: func(r *brokerRow) cell { return bytesOr(r.Stored, "–") }},
			{name: "Free", class: "n wide", render: func(r *brokerRow) cell { return bytesOr(r.Free, "–") }},
			{name: "Metadata lag", help: metadataLagHelp, class: "n wide", render: func(r *brokerRow) cell { return r.log.lag() }},
			{name: "Version", class: "wide", render: func(r *brokerRow) cell { return cell{}.and(r.Build) }},
		})
	b.Moves = listMoves(v)
	var histories [][]Sample
	for _, r := range reports {
		histories = append(histories, r.History)
	}
	b.Figures = append(throughput(histories), storage(histories))
	return "Cluster", b, nil
}

// examineCluster collects the node reports and derives the cluster's health.
func examineCluster(v *visit) (*clusterBody, []Report, error) {
	if need := acl.OnCluster(acl.Describe); !v.May(v.view, need) {
		return nil, nil, forbidden(v, need)
	}
	b := &clusterBody{Level: v.view.Level(), Index: v.view.Index()}
	settingFindings := compareSettings(v)
	var stalls sync.WaitGroup                                               // concurrently, because a hung broker delays both queries
	stalls.Go(func() { b.stalls, _ = v.node.GroupStalls(v.Context(), "") }) // the reports name silent brokers
	defer stalls.Wait()
	reports := v.node.Reports(v.Context())
	offline := b.tallyPartitions(v.view)
	quorum := askQuorum(v)
	b.listBrokers(v.view, reports)
	if quorum != nil {
		b.addQuorum(v, quorum)
		b.Troubles = mirrorTroubles(v) // only the controller knows
	}
	b.examineBackup(v)
	b.Troubles = append(b.Troubles, settingFindings()...)
	b.findTroubles(v.view, quorum, offline, reports)
	if i := slices.IndexFunc(reports, func(r Report) bool { return r.Removed != "" && r.Broker == v.node.Self() }); i >= 0 {
		// Peers ignore a removed node and its metadata is stale, so its other findings are invalid.
		b.removed = true
		b.Troubles = []adminapi.Finding{adminapi.NodeFinding(severityError, "This node", "membership: "+reports[i].Removed+".")}
		b.Severity, b.Verdict = severityError, "This node is no longer a member of the cluster"
	}
	b.Size = len(state.WithBrokerRole(v.view.RegisteredBrokers()))
	return b, reports, nil
}

// tallyPartitions counts topics and partitions into b, and notes there those that have lost records or replicas.
// It returns the names of the leaderless partitions.
func (b *clusterBody) tallyPartitions(v *state.View) (offline []string) {
	b.missingBelowMinISR = outOfSync{}
	b.missingElsewhere = outOfSync{}
	b.alone = soleMembers{}
	v.Topics(func(t *state.Topic) bool {
		b.Topics++
		v.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			display.Add(&b.Partitions, p.Leader, p.Replicas, p.ISR)
			tp := id.TopicPartition{Topic: t.Name, Partition: n}
			if p.Loss != nil {
				b.losses = append(b.losses, display.Loss(tp, p.Loss.From, p.Loss.To))
			}
			if p.Leader == id.NoBroker && len(offline) == 0 {
				b.offlineAdvice = display.Leaderless(tp, p.ISR, p.Eligible)
			}
			if p.Leader == id.NoBroker {
				offline = append(offline, fmt.Sprintf("%s-%d", t.Name, n))
			} else if len(p.ISR) < len(p.Replicas) && len(p.ISR) < v.MinISR(t.Name, p) {
				b.underMinISR = append(b.underMinISR, fmt.Sprintf("%s-%d", t.Name, n))
				b.missingBelowMinISR.add(p)
				b.alone.add(p)
			} else {
				b.missingElsewhere.add(p)
			}
			return true
		})
		return true
	})
	return offline
}

// askQuorum describes the metadata quorum, or returns nil on failure.
func askQuorum(v *visit) *kmsg.DescribeQuorumResponseTopicPartition {
	resp, err := ask[*kmsg.DescribeQuorumResponse](v, v.node.Self(), request.Quorum())
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		return nil
	}
	return &resp.Topics[0].Partitions[0]
}

func (b *clusterBody) listBrokers(v *state.View, reports []Report) {
	controller, _ := v.Controller()
	v.Brokers(func(row *state.Broker) bool {
		if row.Liveness == state.Unregistered {
			return true
		}
		r := brokerRow{
			ID:         row.ID,
			Rack:       row.Rack,
			Build:      row.Build,
			Controller: row.ID == controller,
			Leads:      b.Partitions.Leads[int32(row.ID)],
			InSync:     b.Partitions.InSync[int32(row.ID)],
			Written:    -1,
			Read:       -1,
			Stored:     -1,
			Free:       -1,
		}
		if row.ControllerOnly {
			r.ControllerOnly, r.Address = true, address(row.Cluster)
		} else if len(row.Endpoints) > 0 {
			r.Address = address(row.Endpoints[0])
		}
		i := slices.IndexFunc(reports, func(r Report) bool { return r.Broker == row.ID })
		switch {
		case row.Liveness == state.Left:
			r.Severity, r.State = severityWarning, stopped
		case i < 0 || reports[i].Silent:
			r.Severity, r.State = severityError, silent
		case row.Liveness != state.Live:
			r.Severity, r.State = severityError, fenced
		case !reports[i].Serves:
			r.Severity, r.State = severityError, "Not ready"
		case len(reports[i].Reasons) > 0:
			r.Severity, r.State = severityWarning, "Degraded"
			r.Reasons = reasonNames(reports[i].Reasons)
		default:
			r.Severity, r.State = severityOK, "Healthy"
		}
		if i >= 0 {
			r.measure(&reports[i])
		}
		b.brokers = append(b.brokers, r)
		return true
	})
}

// reasonNames explains a broker's state. Its problems with partitions are findings of the whole cluster, which need not name it.
func reasonNames(reasons []admin.Reason) string {
	var names []string
	for _, why := range reasons {
		if !slices.Contains(names, why.Name) {
			names = append(names, why.Name)
		}
	}
	return "(" + strings.Join(names, ", ") + ")"
}

func eachSecond(bytes int64) cell {
	if bytes < 0 {
		return textOr("", "–")
	}
	return text(display.Bytes(bytes) + "/s")
}

func (r *brokerRow) who() cell {
	where := r.Address
	if r.Rack != "" {
		where += " in " + r.Rack
	}
	name := strconv.Itoa(int(r.ID))
	if r.ControllerOnly {
		return text(name).and(where)
	}
	return linked(name, link("brokers", name)).and(where)
}

// atAddress is empty for a broker that a migration has left out, which has never registered an address.
func (r *brokerRow) atAddress() string {
	if r.Address == "" {
		return ""
	}
	return " at " + r.Address
}

func (r *brokerRow) role() string {
	switch {
	case r.ControllerOnly && r.Votes:
		return "voter, controller-only"
	case r.ControllerOnly:
		return "controller-only"
	case r.Controller:
		return "controller"
	case r.Votes:
		return "voter"
	}
	return ""
}

func (r *brokerRow) measure(of *Report) {
	if n := len(of.History); n > 0 {
		last := of.History[n-1]
		r.Written = last.Written
		r.Read = last.Read
		r.Stored = last.Stored
	}
	r.Free = of.Free
}
