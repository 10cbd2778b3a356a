package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var transactionsPage = page{"GET /transactions", "transactions", limitConcurrency(showTransactions)}

type transactionRow struct {
	*state.Transaction
	open    time.Duration // 0 if no transaction is open
	waiting cell          // partitions where it blocks read_committed consumers
}

// showTransactions lists transactional ids, the transaction that has been open longest first, as
// `barnabas txn list` does.
func showTransactions(v *visit) (string, any, error) {
	var rows []transactionRow
	v.view.Transactions(func(t *state.Transaction) bool {
		if v.may(acl.Describe, acl.TransactionalID, t.ID) {
			r := transactionRow{Transaction: t}
			// A decided transaction still blocks consumers until its markers are written. The duration is at
			// least 1 ns, because 0 means that none is open.
			if t.Phase == state.Ongoing || t.MarkersMissing() {
				r.open, r.waiting = max(v.now.Sub(time.UnixMilli(t.BeganWall)), 1), waitingFor(v, t)
			}
			rows = append(rows, r)
		}
		return true
	})
	slices.SortStableFunc(rows, func(x, y transactionRow) int { return cmp.Compare(y.open, x.open) })
	return "Transactions", newList(v, "", "Transactions", rows,
		func(r *transactionRow) string { return r.ID + " " + r.String() },
		append([]column[transactionRow]{
			{name: "Transactional ID", render: func(r *transactionRow) cell { return text(r.ID) }},
			{name: "State", render: func(r *transactionRow) cell {
				return inState(map[bool]string{true: severityOK}[r.open > 0], r.String())
			}},
			{name: "Open for", class: "n", render: (*transactionRow).openFor},
			{name: "Timeout", help: "The transaction is aborted when it times out", class: "n wide", render: func(r *transactionRow) cell {
				return text(formatDuration(time.Duration(r.TimeoutMs) * time.Millisecond))
			}},
			{
				name:  "Producer",
				help:  "Producer ID and epoch",
				class: "n wide",
				render: func(r *transactionRow) cell {
					return text(fmt.Sprint(r.Producer.ID)).and(fmt.Sprint(r.Producer.Epoch))
				},
			},
			{name: "Partitions", class: "wide", render: func(r *transactionRow) cell { return r.waiting }},
		}, actionColumn(v, func(r *transactionRow) cell {
			if r.Phase != state.Ongoing {
				return nil
			}
			return cell{actionLink("Abort", abortTransaction, r.ID, "id", r.ID)}
		})...)), nil
}

func (r *transactionRow) openFor() cell {
	if r.open == 0 {
		return text("–")
	}
	return text(formatDuration(r.open))
}

// waitingFor lists a transaction's partitions in the topics that the visitor may describe.
func waitingFor(v *visit, t *state.Transaction) (c cell) {
	var name string
	var of []int32
	add := func() {
		if of != nil {
			c = append(c, piece{Text: name + " " + ranges(of), Class: "reads"})
		}
		of = nil
	}
	t.Partitions.Each(func(p state.TopicIDPartition, _ int32) {
		topic, ok := v.view.TopicByID(p.Topic)
		if !ok || !v.may(acl.Describe, acl.Topic, topic.Name) {
			return
		}
		if topic.Name != name {
			add()
			name = topic.Name
		}
		of = append(of, p.Partition)
	})
	add()
	return c
}

var abortTransaction = change{
	name:  "abort-transaction",
	title: "Abort a transaction",
	up:    func(formValues) pageLink { return pageLink{"Transactions", link("transactions")} },
	form: func(_ *visit, s formValues) ([]input, error) {
		return []input{{Name: "id", Label: "Transactional ID", Value: s.get("id"), Given: true}}, nil
	},
	plan: func(v *visit, s formValues) (*plan, error) {
		name := s.get("id")
		t, ok := v.view.Transaction(name)
		if !ok || !v.may(acl.Describe, acl.TransactionalID, name) {
			return nil, fmt.Errorf("transactional ID %s not found", name)
		}
		req, err := request.Abort(name, t.String(), t.TimeoutMs)
		if err != nil {
			return nil, err
		}
		p := &plan{
			Does: fmt.Sprintf("This aborts the open transaction of %s and fences its producer. "+
				"Consumers with read_committed will skip its records.", name),
			Destroys: true,
			Command:  command{line: shell.Barnabas("txn abort", name)},
			Button:   "Abort the transaction",
			Done:     "The transaction of " + name + " was aborted.",
			Next:     pageLink{"Transactions", link("transactions")},
			basis:    []any{t.Producer, t.Began},
		}
		p.do = func() error {
			// InitProducerID aborts the open transaction, as it does for a restarted producer.
			coordinator, _ := v.view.Controller()
			req.SetVersion(4)
			resp, err := ask[*kmsg.InitProducerIDResponse](v, coordinator, req)
			if err != nil {
				return err
			}
			return changeError(resp.ErrorCode, nil)
		}
		return p, nil
	},
}
