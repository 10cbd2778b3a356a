package console

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

var addPartitions = change{name: "add-partitions", title: "Add partitions", up: toTopic,
	form: func(v *visit, s formValues) ([]input, error) {
		t, err := topicNamed(v, s.get("topic"))
		if err != nil {
			return nil, err
		}
		return []input{topicInput(s), {
			Name:  "partitions",
			Label: "New total",
			Value: s.get("partitions"),
			Help:  fmt.Sprintf("The topic has %s.", display.Count(int(t.Partitions), "partition")),
		}}, nil
	},
	plan: planPartitions}

// planPartitions is `barnabas topic alter`.
func planPartitions(v *visit, s formValues) (*plan, error) {
	t, err := topicNamed(v, s.get("topic"))
	if err != nil {
		return nil, err
	}
	count, err := wholeNumber(s.get("partitions"), "new total", 32)
	if err != nil {
		return nil, err
	}
	if count <= int64(t.Partitions) {
		return nil, fmt.Errorf("the topic has %s, and none can be removed: enter a larger total", display.Count(int(t.Partitions), "partition"))
	}
	p := &plan{
		Does: fmt.Sprintf("The topic %s will grow from %s to %s partitions.", t.Name, number(t.Partitions), number(count)),
		Warnings: []string{
			"Partitions cannot be removed again.",
			"Existing records stay where they are, but many keys will map to another partition, so a key's new records can be read before its old ones.",
			"A consumer with auto.offset.reset=latest or largest can skip the records that reach a new partition before its group has rebalanced.",
		},
		Command: command{line: shell.Barnabas("topic alter", t.Name).With("--partitions", count)},
		Button:  "Add " + display.Count(int(count)-int(t.Partitions), "partition"),
		Done:    fmt.Sprintf("The topic %s has %s partitions.", t.Name, number(count)),
		Next:    pageLink{"Back to the topic", link("topics", t.Name)},
		basis:   []any{t.ID, t.Partitions},
	}
	return p.withDryRun(func(trial bool) error {
		req := kmsg.NewPtrCreatePartitionsRequest()
		req.SetVersion(3)
		req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: t.Name, Count: int32(count)}}
		req.ValidateOnly, req.TimeoutMillis = trial, changeMillis
		resp, err := ask[*kmsg.CreatePartitionsResponse](v, v.node.Self(), req)
		if err != nil {
			return err
		}
		return firstError(resp.Topics, func(t *kmsg.CreatePartitionsResponseTopic) error { return changeError(t.ErrorCode, t.ErrorMessage) })
	}), nil
}
