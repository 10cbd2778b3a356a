package admin

import (
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var (
	descTransactions = desc("barnabas_transactions_open",
		"Open transactions, which block read_committed consumers. Exported by the controller.")
	descOpenFor = desc("barnabas_transaction_open_seconds",
		"Age of each of the ten oldest open transactions. Exported by the controller.", "transactional_id", "producer_id")
)

// maxTransactionSeries limits the number of per-transaction series.
const maxTransactionSeries = 10

func emitTransactions(v *state.View, now time.Time, gauge gaugeFunc) {
	open := 0
	var oldest []*state.Transaction // sorted by start time
	v.UnfinishedTransactions(func(t *state.Transaction) bool {
		open++
		at, _ := slices.BinarySearchFunc(oldest, t, func(a, b *state.Transaction) int { return int(a.BeganMs - b.BeganMs) })
		if at < maxTransactionSeries {
			oldest = slices.Insert(oldest, at, t)
			oldest = oldest[:min(len(oldest), maxTransactionSeries)]
		}
		return true
	})
	gauge(descTransactions, float64(open))
	for _, t := range oldest {
		gauge(descOpenFor, now.Sub(time.UnixMilli(t.BeganWall)).Seconds(), nameLabel(t.ID), strconv.FormatInt(t.Producer.ID, 10))
	}
}
