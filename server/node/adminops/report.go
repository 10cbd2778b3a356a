package adminops

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/filecache"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/console"
	"github.com/barnabas-mq/barnabas/server/doctor"
	"github.com/barnabas-mq/barnabas/server/node/clientports"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// methodHealth returns a JSON console.Report.
const methodHealth = "console.health"

// unknownBytes is the value of console.Report.Free if no disk has reported its free space.
const unknownBytes = -1

// Reports queries all live and fenced brokers concurrently. Only a fenced broker itself knows which
// of its disks hangs.
func (pg *Pages) Reports(ctx context.Context) []console.Report {
	out := []console.Report{pg.report()}
	query := peers.Request{Method: methodHealth, Fenced: true}
	for b, answer := range peers.Query[console.Report](ctx, pg.Peers, query) {
		if answer.Err != nil {
			answer.Value = console.Report{Broker: b, Silent: true, Free: unknownBytes}
		}
		out = append(out, answer.Value)
	}
	slices.SortFunc(out, func(a, b console.Report) int { return int(a.Broker) - int(b.Broker) })
	return out
}

func (pg *Pages) handleHealth(context.Context, peer.Peer, []byte) ([]byte, error) {
	return json.Marshal(pg.report())
}

// report builds this node's health report.
func (pg *Pages) report() console.Report {
	unready := pg.Health.Unready()
	preventsService := func(r admin.Reason) bool { return !r.Serves }
	r := console.Report{
		Broker:   pg.Life.BrokerID(),
		Serves:   !slices.ContainsFunc(unready, preventsService),
		Reasons:  append(unready, pg.Health.Unhealthy()...),
		Free:     unknownBytes,
		History:  pg.history.Samples(console.Subject{}),
		Removed:  pg.Health.Removed(),
		Clock:    pg.Clock.Now().UnixMilli(),
		Files:    clientports.OpenFiles(),
		OldFiles: pg.OldFiles.Text(),
		Warnings: slices.Concat(
			filecache.Failures(),
			pg.Certs.Warnings(),
			pg.Health.Risks(),
			pg.Health.Shortages(),
			pg.Health.Clocks.Warnings(),
			pg.Cluster.Warnings(),
			pg.JMXExporter.Problems(),
		),
	}
	expiring, _ := pg.Health.Expiry.Findings()
	r.Warnings = append(r.Warnings, expiring...)
	r.UncoveredHosts = pg.Health.Expiry.UncoveredHosts()
	r.Limits = pg.Limits.All()
	r.Withheld = pg.Health.Withheld().Findings()
	r.Uncleanable = pg.Health.UncleanableLogs()
	for _, d := range pg.Health.DiskInfo() {
		r.Disks = append(r.Disks, doctor.Disk{Dir: d.Dir, Total: d.Total, Free: d.Usable})
		if d.Usable >= 0 {
			r.Free = max(r.Free, 0) + d.Usable
		}
	}
	return r
}
