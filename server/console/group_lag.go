package console

import (
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// This file shows the measurement that explains a group's lag. It has one report for each side: a group has one, or
// two if its ZooKeeper-based consumers are separate from its Kafka-protocol members.

// lagBody is the part of a group's page that the reader has to ask for, because it takes time to measure.
type lagBody struct {
	Name    string
	Reports []lagSide
}

type lagSide struct {
	lag.Side
	Lag              string
	Faults, Harmless []lagFinding
	Members          *list[lag.MemberReport]
	Partitions       *list[lag.PartitionReport]
}

// lagFinding has the commands of its remedy set as code.
type lagFinding struct {
	Cause    lag.Cause
	Evidence string
	Remedy   []phrase
}

// showGroupOrLag does not count a measurement as a heavy request, since it mostly waits and has a limit of its own.
func showGroupOrLag(v *visit) (string, any, error) {
	if !v.URL.Query().Has("lag") {
		return limitConcurrency(showGroup)(v)
	}
	g, err := groupNamed(v, v.PathValue("group"))
	if err != nil {
		return "", nil, err
	}
	report, err := v.node.ExplainLag(v.untimed, g.Name, lag.Access{
		Topic:       func(name string) bool { return v.may(acl.Describe, acl.Topic, name) },
		Transaction: func(name string) bool { return v.may(acl.Describe, acl.TransactionalID, name) },
		Quotas:      v.May(v.view, acl.OnCluster(acl.DescribeConfigs)),
	})
	if err != nil {
		return "", nil, err
	}
	b := &lagBody{Name: g.Name}
	for _, side := range report.Sides() {
		s := lagSide{Side: side, Lag: side.Total().Format(display.Thousands), Members: memberRates(side.Members), Partitions: partitionRates(side.Partitions)}
		for _, f := range side.Findings {
			shown := lagFinding{f.Cause, brief(f.Evidence), phrases(f.Remedy)}
			if f.IsFault() {
				s.Faults = append(s.Faults, shown)
			} else {
				s.Harmless = append(s.Harmless, shown)
			}
		}
		b.Reports = append(b.Reports, s)
	}
	return g.Name, groupOrLag{Measured: b}, nil
}

// groupOrLag is the data of the group's template. One field is set.
type groupOrLag struct {
	Group    *groupBody
	Measured *lagBody
}

// firstRows is a list without a filter or further pages, which would repeat the measurement.
func firstRows[T any](name string, rows []T, columns []column[T]) *list[T] {
	const maxRows = 10
	rows = rows[:min(len(rows), maxRows)]
	return &list[T]{Name: name, Rows: rows, All: len(rows), From: 1, To: len(rows), columns: columns}
}

func memberRates(members []lag.MemberReport) *list[lag.MemberReport] {
	type row = lag.MemberReport
	return firstRows("Members with the largest lag", members, []column[row]{
		{name: "Member", render: func(m *row) cell { return cell{{Text: brief(m.ID), Help: m.ID}} }},
		{name: "Address", class: "wide", render: func(m *row) cell { return text(m.Host) }},
		{name: "Partitions", class: "n wide", render: func(m *row) cell { return text(number(m.Partitions)) }},
		{name: "Lag", class: "n", render: func(m *row) cell { return text(number(m.Records)) }},
		{name: "Written/s", class: "n", render: func(m *row) cell { return text(lag.Rate(m.WriteRate)) }},
		{name: "Read/s", class: "n", render: func(m *row) cell { return text(lag.Rate(m.ReadRate)) }},
	})
}

func partitionRates(partitions []lag.PartitionReport) *list[lag.PartitionReport] {
	type row = lag.PartitionReport
	offset := func(n *int64) cell {
		if n == nil {
			return textOr("", "none")
		}
		return text(number(*n))
	}
	return firstRows("Partitions with the largest lag", partitions, []column[row]{
		{name: "Partition", render: func(p *row) cell {
			return cell{{Text: p.Topic}, {Text: number(p.Partition), Small: true, Class: "beside"}}
		}},
		{name: "Committed offset", class: "n wide", render: func(p *row) cell { return offset(p.Committed) }},
		{name: "Fetched offset", class: "n wide", render: func(p *row) cell { return offset(p.Fetched) }},
		{name: "End offset", class: "n wide", render: func(p *row) cell { return text(number(p.End)) }},
		{name: "Lag", class: "n", render: func(p *row) cell { return text(number(p.Records)) }},
		{name: "Written/s", class: "n", render: func(p *row) cell { return text(lag.Rate(p.WriteRate)) }},
		{name: "Consumer", class: "wide", render: func(p *row) cell { return text(brief(p.Member)) }},
	})
}
