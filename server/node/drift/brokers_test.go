package drift

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	controllerOnly = "process.roles=controller "
	strictBroker   = "delete.topic.enable=false log.segment.delete.delay.ms=5000 max.partitions=7 max.metadata.bytes=9000000 " +
		"offsets.retention.minutes=99999 unclean.leader.election.enable=true "
)

func published(t *testing.T, settings string) Values {
	return (&Service{Config: parse(t, settings), ClientCAs: func() []string { return nil }}).own()
}

// followedCluster is a node's view of brokers whose responses the test controls.
type followedCluster struct {
	*BrokerSettings
	t       *testing.T
	state   *state.State
	values  map[id.BrokerID]Values
	queries int
}

func follow(t *testing.T, settings string) *followedCluster {
	c := &followedCluster{t: t, state: state.New(), values: map[id.BrokerID]Values{}}
	c.BrokerSettings = &BrokerSettings{own: new(parse(t, settings)), view: c.state.View, ask: func(_ context.Context, b *state.Broker) Values {
		c.queries++
		return c.values[b.ID]
	}}
	c.apply(&statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}})
	return c
}

func (c *followedCluster) apply(command *statepb.Command) {
	command.Version, command.Term = 1, 1
	entry, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{command}})
	if err != nil {
		c.t.Fatal(err)
	}
	c.state.Apply(c.state.View().Index()+1, 1, entry)
}

// start registers a new run of a node.
func (c *followedCluster) start(node id.BrokerID, settings string) {
	c.values[node] = published(c.t, settings)
	c.apply(&statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: fmt.Sprint("d", node), Nonce: fmt.Sprint(c.state.View().Index()), WantedId: int32(node),
		MinLevel: 1, MaxLevel: state.MaxLevel, ControllerOnly: parse(c.t, settings).ControllerOnly,
	}}})
}

func (c *followedCluster) expectDeletion(when string, want error) {
	c.t.Helper()
	if got := c.CheckDeletion(c.t.Context()); !errors.Is(got, want) {
		c.t.Errorf("%s: %v, want %v", when, got, want)
	}
}

func TestControllerOnlyNodeFollowsTheController(t *testing.T) {
	c := follow(t, controllerOnly)
	c.start(0, controllerOnly+"delete.topic.enable=true")
	c.expectDeletion("without brokers", errDeletionUnknown)
	c.start(1, "")
	c.start(2, strictBroker)
	c.expectDeletion("while no broker is the controller", nil)

	c.apply(&statepb.Command{Body: &statepb.Command_TermStarted{TermStarted: &statepb.TermStarted{Broker: 2}}})
	c.expectDeletion("with a strict controller", errDeletionDisabled)
	got := c.Config()
	if got.Log.DeleteDelay != 5*time.Second || got.Topics.MaxPartitions != 7 || got.Topics.MaxMetadataBytes != 9000000 {
		t.Errorf("the delay is %v, and the limits are %+v", got.Log.DeleteDelay, got.Topics)
	}

	before := c.queries
	c.expectDeletion("again", errDeletionDisabled)
	if c.queries != before {
		t.Error("the node has asked the same run of a broker twice, so one that hangs would delay it")
	}
	c.start(2, "")
	responds := c.values[2]
	c.values[2] = nil
	c.expectDeletion("while the restarted controller is silent", errDeletionDisabled)
	c.values[2] = responds
	c.expectDeletion("after its restart with another file", nil)
}

func TestOwnSettingsComeBeforeTheBrokers(t *testing.T) {
	c := follow(t, controllerOnly+"delete.topic.enable=true max.partitions=100")
	c.expectDeletion("without brokers", nil)
	c.start(1, strictBroker)
	c.expectDeletion("with a strict broker", nil)
	if got := c.Config().Topics.MaxPartitions; got != 100 {
		t.Errorf("max.partitions is %d", got)
	}
	for _, settings := range []string{controllerOnly, ""} {
		c = follow(t, settings+"delete.topic.enable=false")
		c.start(1, "")
		c.expectDeletion("with a lax broker", errDeletionDisabled)
	}
}

func TestControllerOnlyNodeDiffersOnlyInSettingsOfItsOwn(t *testing.T) {
	broker := Member{ID: 1, Values: published(t, strictBroker)}
	for settings, differs := range map[string]bool{"": false, "delete.topic.enable=true": true, "offsets.retention.minutes=1": true} {
		own := published(t, controllerOnly+settings)
		if got := Differences([]Member{broker, {2, true, own}}); (len(got) > 0) != differs {
			t.Errorf("%q: differences %q", settings, got)
		}
		if got := Objections(own, []Member{broker}); (len(got) > 0) != differs {
			t.Errorf("%q: objections %q", settings, got)
		}
	}
}

func TestControllerOnlyNodeLearnsWhetherBrokersAdmitAnonymousClients(t *testing.T) {
	tls := config.Listener{Protocol: "SSL", TLS: &tlsfiles.Config{}}
	mutual := config.Listener{Protocol: "SSL", TLS: &tlsfiles.Config{ClientAuth: "required"}}
	sasl := config.Listener{Protocol: "SASL_SSL"}
	for _, c := range []struct {
		listeners []config.Listener
		want      bool
	}{{[]config.Listener{sasl, tls}, true}, {[]config.Listener{sasl, mutual}, false},
		{[]config.Listener{sasl, {Protocol: "PLAINTEXT"}}, true}, {[]config.Listener{sasl, {Protocol: "PLAINTEXT", Host: "127.0.0.1"}}, false}} {
		summary := summarizeListeners(c.listeners)
		if got := following(config.Config{ControllerOnly: true}, Values{keyListeners: summary}).BrokersAdmitAnonymous; got != c.want {
			t.Errorf("%s: %t", summary, got)
		}
	}
}
