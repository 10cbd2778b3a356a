package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var topicPage = page{"GET /topics/{topic}", "topic", limitConcurrency(showTopic)}

type topicBody struct {
	Name            string
	Severity, State string
	Count           int32
	Shape           string // partition count and replication factor
	Figures         []figure
	Partitions      *list[partitionRow]
	Settings        []setting // topic overrides first
	Audit           *auditBody
	Own             int               // number of overrides
	Groups          []string          // groups with committed offsets
	Clients         *topicClientsBody // nil if the user may not describe the cluster
}

type partitionRow struct {
	Number          int32
	Leader          id.BrokerID
	Copies          []replicaRow
	Start, End      id.Offset // -1: not known
	Size            int64     // bytes of the largest replica; -1 if unknown
	Severity, State string
}

// replicaRow is one replica.
type replicaRow struct {
	Broker id.BrokerID
	InSync bool
}

func (r *partitionRow) replicasCell() (c cell) {
	for i, at := range r.Copies {
		p := piece{Text: strconv.Itoa(int(at.Broker))}
		if !at.InSync {
			p.Text, p.Small = "("+p.Text+")", true
		}
		if i < len(r.Copies)-1 {
			p.Text += ","
		}
		c = append(c, p)
	}
	return c
}

type setting struct {
	Name, Value, Help string
	Change            string // URL of its form; empty if it cannot be changed
}

// shape formats a partition count and replication factor.
func shape(partitions, copies int) string {
	if copies == 1 {
		return display.Count(partitions, "partition") + ", replication factor 1"
	}
	return fmt.Sprintf("%s, replication factor %d", display.Count(partitions, "partition"), copies)
}

// topicNamed finds a topic that the visitor may see.
func topicNamed(v *visit, name string) (*state.Topic, error) {
	if need := (acl.Need{Operation: acl.Describe, Type: acl.Topic, Name: name}); !v.May(v.view, need) {
		return nil, forbidden(v, need)
	}
	t, ok := v.view.Topic(name)
	if !ok {
		return nil, unknownTopic(v, name)
	}
	return t, nil
}

// showTopic is the equivalent of `barnabas topic describe`.
func showTopic(v *visit) (string, any, error) {
	t, err := topicNamed(v, v.PathValue("topic"))
	if err != nil {
		return "", nil, err
	}
	b := &topicBody{Name: t.Name, Count: t.Partitions, Audit: recentChangesOf(v, state.AuditTopic, t.Name)}
	copies := 0
	var all display.Partitions
	var rows []partitionRow
	v.view.Partitions(t.Name, func(n int32, p *state.Partition) bool {
		display.Add(&all, p.Leader, p.Replicas, p.ISR)
		copies = max(copies, len(p.Target()))
		r := partitionRow{Number: n, Leader: p.Leader, Start: -1, End: -1, Size: -1}
		for _, at := range p.Replicas {
			r.Copies = append(r.Copies, replicaRow{at, slices.Contains(p.ISR, at)})
		}
		var one display.Partitions
		display.Add(&one, p.Leader, p.Replicas, p.ISR)
		if r.Severity, r.State = partitionsState(&one); one.Offline > 0 {
			r.State = "No leader"
		} else if one.UnderReplicated > 0 {
			r.State = "Under-replicated"
		}
		rows = append(rows, r)
		return true
	})
	b.Severity, b.State = partitionsState(&all)
	b.Shape = shape(int(t.Partitions), copies)
	if t.Mirror != "" {
		b.Shape += " · read-only copy of mirror " + t.Mirror
	}
	if v.view.ExcludedFromBackup(t.Name) {
		b.Shape += " · excluded from the backup"
	}
	columns := []column[partitionRow]{
		{name: "Partition", render: func(r *partitionRow) cell {
			n := strconv.Itoa(int(r.Number))
			return linked(n, link("topics", t.Name, "records")+"?partition="+n)
		}},
		{name: "State", render: func(r *partitionRow) cell { return inState(r.Severity, r.State) }},
		{name: "Leader", render: func(r *partitionRow) cell { return numberOr(r.Leader, "none") }},
		{name: "Replicas", help: "Brokers that host a replica. Those in brackets are out of sync.", render: (*partitionRow).replicasCell},
		{name: "Start offset", class: "n wide", render: func(r *partitionRow) cell { return numberOr(r.Start, "–") }},
		{name: "End offset", class: "n", render: func(r *partitionRow) cell { return numberOr(r.End, "–") }},
		{name: "Size", class: "n wide", render: func(r *partitionRow) cell { return bytesOr(r.Size, "–") }},
	}
	if isTiered(v, t) && v.mayDescribeCluster() {
		columns = append(columns, column[partitionRow]{name: "Tiered size", help: tieredSizeHelp, class: "n wide",
			render: func(r *partitionRow) cell { return text(display.Bytes(tieredBytes(v, t, r.Number))) }})
	}
	b.Partitions = newList(v, "", "Partitions", rows,
		func(r *partitionRow) string { return strconv.Itoa(int(r.Number)) + " " + r.State },
		columns)
	var clientsErr error
	var clients sync.WaitGroup // so that a silent broker does not cost another timeout
	if v.mayDescribeCluster() {
		clients.Go(func() { b.Clients, clientsErr = topicClients(v, t.Name) })
	}
	b.measure(v)
	histories := v.node.Histories(v.Context(), Subject{Topic: t.Name})
	if b.Figures = throughput(histories); v.mayDescribeCluster() {
		b.Figures = append(b.Figures, storage(histories))
	}
	b.Settings, b.Own = settings(v, t.Name)
	v.view.TopicGroups(t.Name, t.ID, func(g *state.Group) bool {
		if v.may(acl.Describe, acl.Group, g.Name) {
			reads := false
			v.view.TopicOffsets(g.Name, t.Name, func(*state.Offset) bool { reads = true; return false })
			v.view.SeparatePositions(g.Name, func(p state.Position) { reads = reads || p.Topic == t.Name })
			if reads {
				b.Groups = append(b.Groups, g.Name)
			}
		}
		return true
	})
	clients.Wait()
	return t.Name, b, clientsErr
}

// measure finds where the partitions that are shown begin and end, and how large they are.
func (b *topicBody) measure(v *visit) {
	rows := b.Partitions.Rows
	var of []id.TopicPartition
	for i := range rows {
		of = append(of, id.TopicPartition{Topic: b.Name, Partition: rows[i].Number})
	}
	starts, ends := offsetsAt(v, of, request.Earliest), offsetsAt(v, of, request.Latest)
	largest := map[int32]int64{}
	askSizes(v, []string{b.Name}, func(r replica, size int64) { largest[r.Partition] = max(largest[r.Partition], size) })
	for i := range rows {
		r := &rows[i]
		start, known := starts[of[i]]
		end, ended := ends[of[i]]
		if known && ended {
			r.Start, r.End = start, end
		}
		if size, ok := largest[r.Number]; ok {
			r.Size = size
		}
	}
}

// settings returns a topic's configs, overrides first, and the number of overrides. It returns none
// if the user is not authorized.
func settings(v *visit, topic string) (out []setting, own int) {
	configs, err := topicConfigs(v, topic)
	if err != nil {
		return nil, 0
	}
	rank := func(c *kmsg.DescribeConfigsResponseResourceConfig) int {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			return 0
		}
		return 1
	}
	slices.SortFunc(configs, func(x, y kmsg.DescribeConfigsResponseResourceConfig) int {
		return cmp.Or(rank(&x)-rank(&y), cmp.Compare(x.Name, y.Name))
	})
	for i := range configs {
		s := setting{Name: configs[i].Name}
		if configs[i].Value != nil {
			s.Value = request.WithUnit(s.Name, *configs[i].Value)
		}
		if v.changes && editable(&configs[i]) {
			s.Change = settingLink(topic, s.Name)
		}
		if configs[i].Documentation != nil {
			s.Help = *configs[i].Documentation
		}
		own += 1 - rank(&configs[i])
		out = append(out, s)
	}
	return out, own
}
