package harness

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// prepareKafka44 is Prepare for Options.Kafka44.
func prepareKafka44(t testing.TB, o Options) *Cluster {
	t.Helper()
	var lines []string
	for k, v := range o.Properties {
		lines = append(lines, k+"="+v)
	}
	c := &Cluster{}
	for i, home := range reference.FormatKafka44(t, o.Nodes, lines...) {
		c.Dir = filepath.Dir(home.Dir)
		n := &Node{ID: i + 1, Name: fmt.Sprint(i + 1), Kafka: home.Addr, Config: home.Config, t: t, cluster: c, dir: home.Dir}
		n.host = &processHost{node: n, command: func() *exec.Cmd { return home.Command(t) }}
		c.Nodes = append(c.Nodes, n)
	}
	return c
}

// QuorumLeader returns the Raft leader's ID. Kafka's Metadata names a random broker instead.
func QuorumLeader(ctx context.Context, at kmsg.Requestor) (int, error) {
	resp, err := request.Quorum().RequestWith(ctx, at)
	if err != nil || len(resp.Topics) == 0 || resp.Topics[0].Partitions[0].LeaderID < 1 {
		return 0, fmt.Errorf("the quorum has no leader: %+v, %v", resp, err)
	}
	return int(resp.Topics[0].Partitions[0].LeaderID), nil
}
