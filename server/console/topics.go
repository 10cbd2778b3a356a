package console

import (
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file builds the list of topics. Their sizes need a request to every broker, so only those of the visible rows
// are fetched, unless the list is sorted by size.

var topicsPage = page{"GET /topics", "topics", limitConcurrency(showTopics)}

type topicsBody struct {
	Live      *list[topicRow]
	Deleted   *list[*state.DeletedTopic]
	MaySeeUse bool
	Unused    *unusedBody // replaces the other lists
}

type topicRow struct {
	Name            string
	Severity, State string
	Partitions      int32
	Copies          int
	Stored          *total // bytes of all replicas; nil if the user is not authorized

	replicas int // of all partitions
}

// showTopics lists topics, as `barnabas topic list` does.
func showTopics(v *visit) (string, any, error) {
	if v.URL.Query().Has("unused") {
		return showUnusedTopics(v)
	}
	var rows []topicRow
	v.view.Topics(func(t *state.Topic) bool {
		if v.may(acl.Describe, acl.Topic, t.Name) {
			r := topicRow{Name: t.Name, Partitions: t.Partitions}
			var p display.Partitions
			v.view.Partitions(t.Name, func(_ int32, row *state.Partition) bool {
				display.Add(&p, row.Leader, row.Replicas, row.ISR)
				r.replicas += len(row.Replicas)
				r.Copies = max(r.Copies, len(row.Target()))
				return true
			})
			r.Severity, r.State = partitionsState(&p)
			rows = append(rows, r)
		}
		return true
	})
	bySize := v.URL.Query().Get("sort") == "size"
	if bySize {
		findStored(v, rows)
	}
	l := newList(v, "", "Topics", rows, func(r *topicRow) string { return r.Name }, []column[topicRow]{
		{name: "Topic", render: func(r *topicRow) cell { return linked(r.Name, link("topics", r.Name)) }},
		{name: "State", render: func(r *topicRow) cell { return inState(r.Severity, r.State) }},
		{
			name:   "Partitions",
			class:  "n",
			render: func(r *topicRow) cell { return text(number(r.Partitions)) },
			sort:   "partitions",
			by:     func(r *topicRow) int64 { return int64(r.Partitions) },
		},
		{name: "Replication factor", class: "n wide", render: func(r *topicRow) cell { return text(number(r.Copies)) }},
		{name: "Size", help: "Total of all replicas", class: "n", sort: "size", by: (*topicRow).bytes, render: func(r *topicRow) cell {
			if r.Stored == nil {
				return text("–")
			}
			return text(r.Stored.Bytes())
		}},
	})
	if !bySize {
		findStored(v, l.Rows)
	}
	return "Topics", &topicsBody{Live: l, Deleted: listDeletedTopics(v), MaySeeUse: v.mayDescribeCluster()}, nil
}

func (r *topicRow) bytes() int64 {
	if r.Stored == nil {
		return 0
	}
	return r.Stored.sum
}

func partitionsState(p *display.Partitions) (severity, text string) {
	switch {
	case p.Offline > 0:
		return severityError, fmt.Sprintf("%d without a leader", p.Offline)
	case p.UnderReplicated > 0:
		return severityWarning, fmt.Sprintf("%d under-replicated", p.UnderReplicated)
	}
	return severityOK, "Healthy"
}

type replica struct {
	id.TopicPartition
	at id.BrokerID
}

// findStored sums the replica sizes of each topic.
func findStored(v *visit, rows []topicRow) {
	var names []string
	sums, known := map[string]int64{}, map[string]int{}
	for i := range rows {
		names = append(names, rows[i].Name)
	}
	if !askSizes(v, names, func(r replica, size int64) {
		if p, ok := v.view.Partition(r.Topic, r.Partition); ok && slices.Contains(p.Replicas, r.at) {
			sums[r.Topic] += size
			known[r.Topic]++
		}
	}) {
		return
	}
	for i, r := range rows {
		rows[i].Stored = &total{sum: sums[r.Name], missing: known[r.Name] < r.replicas}
	}
}

// askSizes requests replica sizes from all live brokers and passes them to visitSize, serially. It
// returns false if the user may not describe the cluster. It adds to v.partitions, which slows the page's refresh.
func askSizes(v *visit, topics []string, visitSize func(replica, int64)) (may bool) {
	if !v.mayDescribeCluster() {
		return false
	}
	for _, name := range topics {
		if t, ok := v.view.Topic(name); ok {
			v.partitions += int(t.Partitions)
		}
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, b := range v.view.LiveBrokers() {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.SetVersion(4)
		req.Topics = []kmsg.DescribeLogDirsRequestTopic{}
		for _, name := range topics {
			t := kmsg.DescribeLogDirsRequestTopic{Topic: name}
			v.view.Partitions(name, func(n int32, _ *state.Partition) bool { t.Partitions = append(t.Partitions, n); return true })
			req.Topics = append(req.Topics, t)
		}
		wg.Go(func() {
			resp, err := ask[*kmsg.DescribeLogDirsResponse](v, b.ID, req)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, d := range resp.Dirs {
				for _, t := range d.Topics {
					for _, p := range t.Partitions {
						if !p.IsFuture {
							visitSize(replica{id.TopicPartition{Topic: t.Topic, Partition: p.Partition}, b.ID}, p.Size)
						}
					}
				}
			}
		})
	}
	wg.Wait()
	return true
}
