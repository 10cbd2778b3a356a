package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// electionWait is how long `cluster status` waits for reachable voters to elect a controller.
const electionWait = 2500 * time.Millisecond

// lostQuorum reports whether fewer than a majority of the voters respond. MayFail is the number of further
// voters that may fail.
func (v *clusterInfo) lostQuorum() bool { return v.Quorum != nil && v.Quorum.MayFail < 0 }

// isStale reports whether no controller keeps the broker's metadata current.
func (v *clusterInfo) isStale() bool { return v.lostQuorum() || v.Quorum != nil && v.Controller < 0 }

// awaitController describes only the quorum, which a broker does without a controller.
func awaitController(ctx context.Context, cl *kgo.Client) (clusterInfo, error) {
	for deadline := time.Now().Add(electionWait); ; {
		v := clusterInfo{Brokers: []brokerInfo{}}
		if err := v.addQuorum(ctx, cl); err != nil {
			return v, err
		}
		electing := v.isStale() && !v.lostQuorum()
		if !electing || time.Now().After(deadline) || !clock.Sleep(ctx, 100*time.Millisecond) {
			return v, ctx.Err()
		}
	}
}

// reportNoController prints the nodes of v, and returns the remedy as an error. It shows no leaders
// and ISRs, because they have not followed the failures.
func reportNoController(ctx context.Context, out *output.Printer, cl *kgo.Client, v clusterInfo) error {
	v.Controller = -1
	v.addAddresses(ctx, cl)
	if err := printCluster(out, v); err != nil {
		return err
	}
	if v.lostQuorum() {
		return fmt.Errorf("the cluster has lost its quorum: %s. %s", v.Quorum, display.QuorumRemedy)
	}
	return fmt.Errorf("this broker knows no controller: run `barnabas cluster doctor` for the cause. %s", display.QuorumRemedy)
}

// addAddresses fills in the cluster ID and the brokers' addresses, if a seed responds. Unlike
// Metadata, DescribeCluster does not wait for a controller.
func (v *clusterInfo) addAddresses(ctx context.Context, cl *kgo.Client) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	for _, seed := range cl.SeedBrokers() {
		if resp, err := req.RequestWith(ctx, seed); err == nil {
			v.ClusterID = resp.ClusterID
			v.addDescribed(resp.Brokers)
			return
		}
	}
}

// withoutFigures returns v for JSON, with null in place of the counts.
func (v clusterInfo) withoutFigures() any {
	type broker struct {
		brokerInfo
		Leads  *int `json:"leads"`
		InSync *int `json:"inSync"`
	}
	out := struct {
		clusterInfo
		Brokers         []broker `json:"brokers"`
		Topics          *int     `json:"topics"`
		Partitions      *int     `json:"partitions"`
		UnderReplicated *int     `json:"underReplicated"`
		Offline         *int     `json:"offline"`
	}{clusterInfo: v}
	for _, b := range v.Brokers {
		out.Brokers = append(out.Brokers, broker{brokerInfo: b})
	}
	return out
}
