package failover

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
)

// discoveryTime lets the gossip broadcasts of a start end. A node that stops during one waits for it first.
const discoveryTime = 5 * time.Second

// Some clients lose a transactional request if their coordinator refuses the connection, so they must be redirected first.
func TestStoppingControllerRedirectsItsClients(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		controller := c.Node(harness.Controller(t, c.Brokers()))
		conn := fixture.DialRaw(t, controller.Kafka)
		if code, err := initProducer(conn); code != 0 || err != nil {
			t.Fatal(code, err)
		}
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			controller.Stop()
		}()
		const interval = 100 * time.Millisecond
		var redirected time.Duration
		for code, err := initProducer(conn); err == nil; code, err = initProducer(conn) {
			if code == kerr.NotCoordinator.Code {
				redirected += interval
			}
			time.Sleep(interval)
		}
		<-stopped
		if redirected < 1500*time.Millisecond {
			t.Errorf("clients got NOT_COORDINATOR for %v", redirected)
		}

		controller.Start()
		c.AwaitServing()
		time.Sleep(discoveryTime)
		wantPromptStop(t, c.Node(harness.Controller(t, c.Brokers())%3+1))
	})
}

// A former controller waits only if its clients have a coordinator to go to.
func TestControllerRedirectsOnlyToAQuorumThatStays(t *testing.T) {
	nothing := func(*harness.Cluster, *harness.Node) {}
	stop := func(_ *harness.Cluster, n *harness.Node) { n.Stop() }
	restart := func(c *harness.Cluster, n *harness.Node) {
		n.Stop()
		n.Start()
		c.AwaitServing()
	}
	for name, tc := range map[string]struct {
		nodes        int
		alsoStopping []int // of the other nodes, of which the first two vote
		earlier      func(c *harness.Cluster, follower *harness.Node)
		redirects    bool
	}{
		"the whole cluster stops": {nodes: 3, alsoStopping: []int{0, 1}, earlier: nothing},
		"two of three stop":       {nodes: 3, alsoStopping: []int{0}, earlier: nothing},
		"a follower has stopped":  {nodes: 3, earlier: stop},
		"a follower has crashed":  {nodes: 3, earlier: func(_ *harness.Cluster, n *harness.Node) { n.Kill() }},
		"a follower has returned": {nodes: 3, earlier: restart, redirects: true},
		"a non-voter stops too":   {nodes: 5, alsoStopping: []int{2}, earlier: nothing, redirects: true},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := harness.Start(t, harness.Options{Nodes: tc.nodes})
				voters, nonVoters := c.Voters()
				controller := c.Node(harness.Controller(t, c.Brokers()))
				followers := slices.DeleteFunc(slices.Concat(voters, nonVoters), func(n *harness.Node) bool { return n == controller })
				code, err := initProducer(fixture.DialRaw(t, controller.Kafka))
				if code != 0 || err != nil {
					t.Fatal(code, err)
				}
				time.Sleep(discoveryTime)
				tc.earlier(c, followers[0])
				time.Sleep(discoveryTime)

				var others sync.WaitGroup
				for _, i := range tc.alsoStopping {
					others.Go(followers[i].Stop)
				}
				began := time.Now()
				controller.Stop()
				took := time.Since(began)
				others.Wait()
				if redirects := took >= 2*time.Second; redirects != tc.redirects {
					t.Errorf("the controller took %v of virtual time to stop", took)
				}
			})
		})
	}
}

func initProducer(conn *fixture.RawConn) (code int16, err error) {
	request := kmsg.NewPtrInitProducerIDRequest()
	request.TransactionalID = new("a")
	request.TransactionTimeoutMillis = 10_000
	response := request.ResponseKind().(*kmsg.InitProducerIDResponse)
	err = conn.RoundTrip(request, response)
	return response.ErrorCode, err
}

func TestControllerWithoutTransactionsStopsPromptly(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		time.Sleep(discoveryTime)
		wantPromptStop(t, c.Node(harness.Controller(t, c.Brokers())))
	})
}

func wantPromptStop(t *testing.T, n *harness.Node) {
	t.Helper()
	began := time.Now()
	n.Stop()
	if took := time.Since(began); took >= 2*time.Second {
		t.Errorf("node %d took %v of virtual time to stop", n.ID, took)
	}
}
