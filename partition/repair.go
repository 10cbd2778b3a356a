package partition

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
)

// DropCorrupt rewrites the first corrupt segment of a partition that this broker leads, without the
// batches that no replica can read.
func (m *Manager) DropCorrupt(ctx context.Context, req adminapi.RepairRequest) (adminapi.Repair, error) {
	r, err := m.replicas.Lookup(req.Topic, req.Partition)
	if err != nil {
		return adminapi.Repair{}, err
	}
	return r.Repair.DropCorrupt(ctx, req)
}

// MethodSalvage lets a corrupt leader ask another replica for batches before it drops them.
const MethodSalvage = peerwire.MethodSalvage

// HandleSalvage serves MethodSalvage. An empty response means that the replica has none of them.
func (m *Manager) HandleSalvage(payload []byte) ([]byte, error) {
	var req peerwire.SalvageRequest
	if _, err := binary.Decode(payload, binary.BigEndian, &req); err != nil {
		return nil, fmt.Errorf("%w: malformed salvage request of %d bytes", ErrInvalidRequest, len(payload))
	}
	r, err := m.replicas.ByKey(req.Key)
	if err != nil {
		return nil, err
	}
	l := r.Status().Log
	if l == nil {
		return nil, fmt.Errorf("%w: %s is not open", ErrStorage, r)
	}
	return l.Repairer().Salvage(req.From, req.To)
}
