package adminops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var _ adminapi.Repairer = (*API)(nil)

// methodRepair is an inter-node RPC to a partition's leader. It takes an adminapi.RepairRequest and
// returns a repairResponse, both as JSON.
const methodRepair = "partition.repair"

type repairResponse struct {
	adminapi.Repair
	Error string `json:"error,omitempty"`
}

func (ap *API) registerRepair() {
	ap.Cluster.Handle(methodRepair, ap.handleRepair)
	ap.Cluster.Handle(partition.MethodSalvage, func(_ context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
		return ap.Parts.HandleSalvage(payload)
	})
}

func (ap *API) handleRepair(ctx context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	var req adminapi.RepairRequest
	if err := json.Unmarshal(payload, &req); err != nil {
		return nil, err
	}
	done, err := ap.Parts.DropCorrupt(ctx, req)
	if err != nil {
		return json.Marshal(repairResponse{Error: err.Error()})
	}
	return json.Marshal(repairResponse{Repair: done})
}

// Repair implements adminapi.Repairer.
// It has two parts. The partition's leader drops corrupt records. Then, if the metadata records that every
// replica lost some (row.Loss), a dry run reports that range, and a request that names it accepts the loss. A
// adminapi.OffsetRange includes its last offset, whereas Loss.To is exclusive.
func (ap *API) Repair(ctx context.Context, req adminapi.RepairRequest) (done adminapi.Repair, err error) {
	brief, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	v, err := ap.latestView(brief)
	if err != nil {
		return done, fmt.Errorf("the metadata quorum did not respond (%w): run `barnabas cluster doctor`", err)
	}
	row, ok := v.Partition(req.Topic, req.Partition)
	switch {
	case !ok:
		return done, fmt.Errorf("partition %s-%d does not exist: see `barnabas topic list`", req.Topic, req.Partition)
	case row.Leader == id.NoBroker:
		return done, fmt.Errorf("%s-%d has no leader: run `barnabas cluster doctor`", req.Topic, req.Partition)
	}
	done, err = ap.repairAt(ctx, row.Leader, req)
	if err == nil && !req.DryRun && len(done.Drop) > 0 {
		ap.record(ctx, "drop corrupt records", state.AuditTopic, req.Topic,
			&statepb.AuditValue{Name: state.PartitionName(req.Partition), Old: new(fmt.Sprint("corrupt offsets ", done.Drop))})
	}
	if err != nil || row.Loss == nil {
		return done, err
	}
	if req.DryRun {
		done.Lost = &adminapi.OffsetRange{First: row.Loss.From, Last: row.Loss.To - 1}
	} else if req.Lost != nil {
		topic, _ := v.Topic(req.Topic)
		accept := &statepb.AcceptLoss{
			TopicId:   topic.ID[:],
			Partition: req.Partition,
			From:      int64(req.Lost.First),
			To:        int64(req.Lost.Last + 1),
		}
		if _, err := ap.proposeForAdmin(ctx, &statepb.Command{Body: &statepb.Command_AcceptLoss{AcceptLoss: accept}}); err != nil {
			return done, err
		}
		done.Lost = req.Lost
		ap.Log.Warn("data loss accepted", "topic", req.Topic, "partition", req.Partition, "offsets", req.Lost.String())
	}
	return done, nil
}

func (ap *API) repairAt(ctx context.Context, leader id.BrokerID, req adminapi.RepairRequest) (adminapi.Repair, error) {
	payload, err := json.Marshal(req)
	if err == nil {
		payload, err = ap.Cluster.CallBulk(ctx, peer.ToBroker(leader), methodRepair, payload)
	}
	var res repairResponse
	if err == nil {
		err = json.Unmarshal(payload, &res)
	}
	switch {
	case err != nil:
		err = fmt.Errorf("the leader, broker %d, did not respond (%w): a dry run shows what remains to be done", leader, err)
	case res.Error != "":
		err = errors.New(res.Error)
	}
	return res.Repair, err
}
