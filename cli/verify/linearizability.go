package verify

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

const linearizabilityTimeout = 30 * time.Second // for one history

// checkLinearizable checks a history with porcupine, and adds a violation or timeout to v. thing
// names the object in messages.
func checkLinearizable(v *Verdict, model porcupine.Model, history []porcupine.Operation, thing string) {
	switch porcupine.CheckOperationsTimeout(model, history, linearizabilityTimeout) {
	case porcupine.Illegal:
		v.Faults = append(v.Faults, check.Fault{
			Rule: "no order of writes",
			What: fmt.Sprintf("%d responses about %s contradict each other: %s", len(history), thing, describeViolation(model, history)),
		})
	case porcupine.Unknown:
		v.Unjudged = append(v.Unjudged, thing)
	}
}

// describeViolation names the end of the longest partial linearization, and the earliest operation
// missing from it.
func describeViolation(model porcupine.Model, history []porcupine.Operation) string {
	_, info := porcupine.CheckOperationsVerbose(model, history, linearizabilityTimeout)
	var longest []int
	for _, order := range slices.Concat(info.PartialLinearizations()...) {
		if len(order) > len(longest) {
			longest = order
		}
	}
	first := porcupine.Operation{Return: math.MaxInt64}
	for i, op := range history {
		if op.Return <= first.Return && !slices.Contains(longest, i) {
			first = op
		}
	}
	describe := func(op porcupine.Operation) string {
		return fmt.Sprintf("%s at %.1f s", model.DescribeOperation(op.Input, op.Output), time.Duration(op.Call).Seconds())
	}
	if len(longest) == 0 {
		return describe(first) + " cannot be the first"
	}
	return describe(first) + " cannot follow " + describe(history[longest[len(longest)-1]])
}

// traceOperations passes the history of one object to Options.Trace.
func (l *load) traceOperations(model porcupine.Model, history []porcupine.Operation, object string) {
	if l.o.Trace == nil {
		return
	}
	for _, op := range history {
		detail := map[string]any{
			"object": object,
			"what":   model.DescribeOperation(op.Input, op.Output),
			"called": l.ledger.begun.Add(time.Duration(op.Call)),
		}
		if op.Return <= l.sinceStart() { // otherwise its outcome is unknown
			detail["returned"] = l.ledger.begun.Add(time.Duration(op.Return))
		}
		l.o.Trace("operation", detail)
	}
}
