package console

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/livereset"
)

// A live reset moves the offsets of a group whose members keep running (package livereset). Its side says whose offsets:
// those of the Kafka-protocol members, of the ZooKeeper-based consumers, or both.

// liveResetWait leaves time for a last step within changeTimeout.
const liveResetWait = changeTimeout - 5*time.Second

const liveResetWarning = "The members that hold these partitions will lose all their partitions and rejoin. " +
	"They may process uncommitted records of the others again, and a commit that they have begun fails."

// liveResetInputs returns the fields of the reset form that concern a running group.
func liveResetInputs(v *visit, group string, s formValues) []input {
	inputs := []input{{Name: "live", Label: "Reset while the group runs", Value: s.get("live"), Optional: true, Checkbox: true,
		Help: "Takes the partitions from the running members, and waits until the group fetches at the new offsets."}}
	if v.view.SidesSeparateInUse(group) {
		inputs = append(inputs, input{Name: "side", Label: "Side of a running group", Value: s.get("side"), Optional: true,
			Choices: choices(s.get("side"), "kafka", "Kafka", "zookeeper", "ZooKeeper", "both", "Both"),
			Help:    "Choose both for a high-level consumer with offsets.storage=kafka."})
	}
	return inputs
}

// checkResetMode returns why a reset cannot be made with these choices, or nil.
func checkResetMode(v *visit, group string, live bool, side string) error {
	switch {
	case !slices.Contains([]string{"kafka", "zookeeper", "both"}, side):
		return fmt.Errorf("%q is not a side: choose kafka, zookeeper or both", side)
	case live:
		return nil
	case side != "kafka":
		return errors.New("the side of a stopped group cannot be chosen here: use the command with --side zookeeper")
	}
	if g, ok := v.view.Group(group); ok && len(memberKinds(v.view, g)) > 0 {
		return fmt.Errorf("the group has %s: stop them first, or reset while the group runs", display.Count(len(memberKinds(v.view, g)), "member"))
	}
	return nil
}

// makeLive turns the plan of a reset into that for a running group. side is a value of --side.
func (p *plan) makeLive(v *visit, group, side string, offsets kmsg.OffsetCommitRequestTopic) error {
	reset := livereset.Reset{Group: group, KafkaSide: side != "zookeeper", ZooKeeperSide: side != "kafka"}
	for _, o := range offsets.Partitions {
		tp := id.TopicPartition{Topic: offsets.Topic, Partition: o.Partition}
		reset.Targets = append(reset.Targets, livereset.Target{TopicPartition: tp, Offset: id.Offset(o.Offset)})
	}
	send := func(_ context.Context, _ int, req *kmsg.OffsetCommitRequest) (*kmsg.OffsetCommitResponse, error) {
		coordinator, _ := v.node.View().Controller() // it may change while the reset waits
		return ask[*kmsg.OffsetCommitResponse](v, coordinator, req)
	}
	planned, err := reset.Check(v.Context(), send)
	if err != nil {
		return liveResetError(err)
	}
	p.Does = fmt.Sprintf("The offsets of group %s will be reset while it runs:", group)
	p.Command.line = p.Command.line.Flag("--live")
	if v.view.SidesSeparateInUse(group) {
		p.Command.line = p.Command.line.With("--side", side)
	}
	p.Warnings = append(p.Warnings, liveResetWarning)
	if starts := livereset.StartsNote(planned.Starts); starts != "" {
		p.Notes = append(p.Notes, note{Text: asSentence(starts)})
	}
	p.Done = fmt.Sprintf("The offsets of group %s were reset, and it has fetched at them.", group)
	p.do = func() error {
		outcome, err := reset.Run(v.Context(), send, liveResetWait)
		if err != nil {
			return liveResetError(err)
		}
		return outcome.Err()
	}
	return nil
}

// liveResetError presents a missing permission as that of any other change.
func liveResetError(err error) error {
	denied, ok := errors.AsType[*kerr.Error](err)
	if ok && slices.Contains([]*kerr.Error{kerr.GroupAuthorizationFailed, kerr.TopicAuthorizationFailed}, denied) {
		return changeError(denied.Code, nil)
	}
	return err
}
