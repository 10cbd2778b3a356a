package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The handler authorizes each transactional id.
var listTransactionsAPI = deduplicated(
	register(66, 2, (*handlers).listTransactions, checkedByHandler),
	func(req *kmsg.ListTransactionsRequest) {
		req.StateFilters = distinct(req.StateFilters, itself)
		req.ProducerIDFilters = distinct(req.ProducerIDFilters, func(p *int64) int64 { return *p })
	},
)

// transactionStates are Kafka's names that a filter may have. Some never occur here.
var transactionStates = []string{
	"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead",
	"PrepareEpochFence",
}

// listTransactions lists all transactional ids at the coordinator, and none elsewhere, so that
// tools which ask every broker see each once. v1 filters out the IDs whose latest transaction began
// recently, whether or not it has ended, and v2 filters by an expression.
func (h *transactionHandlers) listTransactions(ctx context.Context, c *call, req *kmsg.ListTransactionsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ListTransactionsResponse)
	if at, _ := h.deps.Views.View().Controller(); at != h.cfg.ID {
		return resp
	}
	var wanted *topicfilter.Search
	if p := req.TransactionalIDPattern; p != nil && *p != "" {
		counted := waiting(ctx)
		select {
		case h.searching <- struct{}{}:
			defer func() { <-h.searching }()
		case <-ctx.Done():
			return nil
		}
		counted()
		var err error
		wanted, err = topicfilter.NewSearch(*p)
		if err != nil {
			resp.ErrorCode = kerr.InvalidRegularExpression.Code
			return resp
		}
	}
	states := map[string]bool{}
	for _, f := range req.StateFilters {
		if slices.Contains(transactionStates, f) {
			states[f] = true
		} else {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, f)
		}
	}
	producers := make(map[int64]bool, len(req.ProducerIDFilters))
	for _, p := range req.ProducerIDFilters {
		producers[p] = true
	}
	filtersByDuration := req.Version >= 1 && req.DurationFilterMillis >= 0
	now := h.deps.Date.Now().UnixMilli()
	acls := h.aclChecker(c)
	h.deps.Views.View().Transactions(func(t *state.Transaction) bool {
		beganRecently := t.Phase != state.NoTransaction && now-t.BeganWall <= req.DurationFilterMillis
		switch {
		case len(req.StateFilters) > 0 && !states[t.String()]:
		case len(req.ProducerIDFilters) > 0 && !producers[t.Producer.ID]:
		case filtersByDuration && beganRecently:
		case !acls.can(permission{acl.Describe, acl.TransactionalID, t.ID}): // before the regex, whose timing could leak the ID
		case wanted != nil && !wanted.Match(t.ID):
		default:
			out := kmsg.NewListTransactionsResponseTransactionState()
			out.TransactionalID, out.ProducerID, out.TransactionState = t.ID, t.Producer.ID, t.String()
			resp.TransactionStates = append(resp.TransactionStates, out)
		}
		searchEnded := wanted != nil && (wanted.Err() != nil || ctx.Err() != nil)
		return !searchEnded
	})
	if wanted != nil && wanted.Err() != nil {
		resp.ErrorCode, resp.TransactionStates = kerr.InvalidRegularExpression.Code, nil
	}
	return resp
}
