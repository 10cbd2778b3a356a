package migrate

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func TestFinishNamesTheSettingsToTighten(t *testing.T) {
	const factor, minISR, strict = "default.replication.factor=1", "min.insync.replicas=1", "strict.min.isr.enable=false"
	const unclean, assignment = "unclean.leader.election.enable=true", "barnabas.legacy.assignment=client"
	for _, c := range []struct {
		release    kafkameta.Release
		properties map[string]string
		want       []string
	}{
		{"0.8.2", nil, []string{factor, minISR, strict, unclean, assignment}},
		{"1.1", map[string]string{"default.replication.factor": "3"}, []string{minISR, strict, assignment}},
		{"3.9", map[string]string{"min.insync.replicas": "2", "unclean.leader.election.enable": "TRUE"}, []string{factor, unclean, assignment}},
	} {
		h := hostIn(t, started)
		putFile(t, "cluster.id=c\n", h.disks[0].data(metaFile))
		h.record.Release = c.release
		noError(t, h.enter(started))
		h.Properties = c.properties
		r, err := h.finishConfirmed(t.Context())
		noError(t, err)
		var got []string
		for line := range strings.Lines(r.String()) {
			if strings.HasPrefix(line, "  ") {
				got = append(got, strings.Split(line[2:], ":")[0])
			}
		}
		expectEqual(t, got, c.want)
	}
}

func TestFinishNamesNoSettingsWithoutABroker(t *testing.T) {
	zooKeeper, _ := zooKeeperHost(t, false)
	for _, h := range []*Host{zooKeeper, hostIn(t, rolledBack)} {
		r, err := h.finishConfirmed(t.Context())
		noError(t, err)
		if strings.Contains(r.String(), "settings") {
			t.Error(r)
		}
	}
}
