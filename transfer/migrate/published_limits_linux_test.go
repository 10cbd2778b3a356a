package migrate

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// Kafka's limit was 1000, and version 0.10.0 published 1500.
func TestPublishedLimitsAreReplaced(t *testing.T) {
	const unfinished, finishedNow, finishedEarlier = 0, 1, 2
	own := func(bytes, scaled int64) state.SizeLimit {
		return state.SizeLimit{Bytes: bytes, Own: true, Scaled: scaled}
	}
	inherited := func(bytes, scaled int64) state.SizeLimit { return state.SizeLimit{Bytes: bytes, Scaled: scaled} }
	for name, c := range map[string]struct {
		progress       int
		wasOwn         bool
		topic, brokers string // the settings now
		want           state.SizeLimit
	}{
		"own":                               {unfinished, true, "1500", "1000", own(1000, 1500)},
		"own, finished":                     {finishedNow, true, "1500", "1000", own(1000, 1500)},
		"inherited":                         {unfinished, false, "1500", "1000", inherited(1000, 1500)},
		"brokers' raised":                   {finishedNow, false, "1500", "1500", own(1000, 1500)},
		"brokers' lowered":                  {unfinished, false, "1500", "999", own(1000, 1500)},
		"brokers' unlimited":                {unfinished, false, "1500", "-1", own(1000, 1500)},
		"unknown, like the brokers'":        {finishedEarlier, false, "1500", "1000", inherited(1000, 1500)},
		"unknown, unlike theirs":            {finishedEarlier, true, "1500", "2000", own(1000, 1500)},
		"applied again":                     {unfinished, true, "1000", "1000", own(1000, 1500)},
		"removed":                           {unfinished, false, "", "1000", inherited(1000, 1500)},
		"adopted by the brokers":            {unfinished, false, "", "1500", inherited(1500, 1500)},
		"inherited, a replica's is higher":  {unfinished, false, "1500", "1000", own(1500, 1500)},
		"own, a replica's is higher":        {unfinished, true, "1500", "1000", own(1000, 1500)},
		"inherited, a replica's is lower":   {unfinished, false, "1500", "1000", own(1000, 1500)},
		"inherited, a replica's is unknown": {unfinished, false, "1500", "1000", own(1500, 1500)},
		"rounded down":                      {unfinished, true, "1400", "1000", own(1400, 1400)},
		"rounded up":                        {unfinished, true, "1600", "1000", own(1600, 1600)},
	} {
		t.Run(name, func(t *testing.T) {
			h := hostIn(t, started)
			putFile(t, "cluster.id=c\n", h.disks[0].data(metaFile))
			kafka := &kafkameta.Cluster{}
			if c.wasOwn {
				kafka.Configs = map[string]map[string]map[string]string{"topics": {"t": {"retention.bytes": "1000"}}}
			}
			noError(t, writePacked(h.file(offerFile), adoptionOffer{Cluster: kafka, Properties: settingsOf("log.retention.bytes=1000")}))
			im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
			im.AddBroker(state.Broker{ID: 1001, Directory: "d1001"})
			im.AddBroker(state.Broker{ID: 1002, Directory: "d1002"})
			noError(t, im.AddTopic("t", id.TopicID{1}, []state.Partition{{Replicas: []id.BrokerID{1001, 1002}}}))
			if c.topic != "" {
				noError(t, im.AddConfig("topics", "t", map[string]string{"retention.bytes": c.topic}))
			}
			im.SetScaledLimit("t", 1500)
			s := im.Finish()
			withMetadata(t, h, s)
			if c.progress != unfinished {
				h = restarted(t, h)
				_, err := h.finishConfirmed(t.Context())
				noError(t, err)
			}
			if c.progress == finishedEarlier {
				noError(t, h.load())
				h.record.OwnLimits = nil
				noError(t, h.enter(finished))
			}

			cluster := s.View().Rehearse()
			limit, _ := strconv.ParseInt(c.brokers, 10, 64)
			fileLimits := map[id.BrokerID]int64{h.record.Node: limit, 1001: limit, 1002: limit, 1003: 9000} // 1003 has no replica
			_, replica, _ := strings.Cut(name, "a replica's is ")
			switch replica {
			case "higher":
				fileLimits[1002] = 1200
			case "lower":
				fileLimits[1002] = 300
			case "unknown":
				delete(fileLimits, 1002)
			}
			md := Metadata{
				View:          cluster.View,
				Propose:       func(_ context.Context, c *statepb.Command) (*statepb.Result, error) { return cluster.Do(0, c), nil },
				TopicDefaults: map[string]string{"log.retention.bytes": c.brokers},
				FileLimits:    func(context.Context) map[id.BrokerID]int64 { return fileLimits },
			}
			for start := range 2 {
				err := h.replacePublishedLimits(t.Context(), md, slog.New(slog.DiscardHandler))
				expectEqual(t, err != nil, replica == "unknown")
				v := cluster.View()
				got := v.SizeLimit("t", v.TopicSources("t", 1001, md.TopicDefaults))
				expectEqual(t, fmt.Sprint(start, got), fmt.Sprint(start, c.want))
			}
		})
	}
}
