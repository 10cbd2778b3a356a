package request

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Abort builds an InitProducerId request, which fences the producer and aborts its transaction.
// state is Kafka's name for the transaction's state, and must be Ongoing.
func Abort(id, state string, timeoutMs int32) (*kmsg.InitProducerIDRequest, error) {
	switch state {
	case "Ongoing":
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = &id, timeoutMs
		return req, nil
	case "PrepareCommit", "PrepareAbort":
		return nil, errors.New("the transaction is already completing: its state is " + state)
	}
	return nil, errors.New("no open transaction: the state is " + state)
}
