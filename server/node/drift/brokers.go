package drift

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

const (
	keyDeleteTopics  = "delete.topic.enable"
	keyMaxPartitions = "max.partitions"

	brokerPollInterval = time.Second
)

// followedKeys are the settings that a controller-only node takes from the brokers or leaves to them, unless it
// has its own (config.Config.FollowsBrokers). It then publishes no value for them.
var followedKeys = []string{
	keyDeleteTopics, setting.FileDeleteDelayMs.Broker, keyMaxPartitions, setting.MaxMetadataBytes.Name,
	"offsets.retention.minutes", setting.TransactionalIDExpirationMs.Name, setting.UncleanLeaderElectionEnable.Broker,
}

var (
	errDeletionDisabled = errors.New("topic deletion is disabled: delete.topic.enable is false")
	errDeletionUnknown  = errors.New("no broker has responded since this node started, so delete.topic.enable is unknown: " +
		"try again when one runs")
)

// BrokerSettings has the settings with which this node changes topics for clients. On a broker they are its own.
// A controller-only node uses those of the controller, whose file decides in Kafka too. A file changes only with a
// restart, so one query for each broker epoch suffices, and a broker that hangs later delays nothing.
// BrokerSettings is safe for concurrent use.
type BrokerSettings struct {
	own  *config.Config
	view func() *state.View
	ask  func(context.Context, *state.Broker) Values // nil if the broker does not respond
	last atomic.Pointer[brokerResponse]              // nil until a broker has responded
}

// brokerResponse is this node's configuration with the values of one run of a broker.
type brokerResponse struct {
	broker id.BrokerID
	epoch  id.BrokerEpoch
	config config.Config
}

// Config returns this node's configuration with the brokers' last known values. It does not block.
func (s *BrokerSettings) Config() *config.Config {
	if last := s.last.Load(); last != nil {
		return &last.config
	}
	return s.own
}

// CheckDeletion returns why topics may not be deleted, or nil. It takes at most peers.QueryTimeout.
func (s *BrokerSettings) CheckDeletion(ctx context.Context) error {
	s.Refresh(ctx)
	switch {
	case s.own.FollowsBrokers(keyDeleteTopics) && s.last.Load() == nil:
		return errDeletionUnknown
	case !s.Config().Topics.Delete:
		return errDeletionDisabled
	}
	return nil
}

// Run keeps the values current, so that they are known while the brokers are down.
func (s *BrokerSettings) Run(ctx context.Context) error {
	for s.own.ControllerOnly && clock.Sleep(ctx, brokerPollInterval) {
		s.Refresh(ctx)
	}
	return nil
}

// Refresh asks the deciding broker, unless this run of it has responded already. If that fails, the last values remain.
func (s *BrokerSettings) Refresh(ctx context.Context) {
	if !s.own.ControllerOnly {
		return
	}
	b := decidingBroker(s.view())
	if b == nil || s.last.Load().isFrom(b) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peers.QueryTimeout)
	defer cancel()
	values := s.ask(ctx, b)
	if values != nil {
		s.last.Store(&brokerResponse{b.ID, b.Epoch, following(*s.own, values)})
	}
}

func (r *brokerResponse) isFrom(b *state.Broker) bool {
	return r != nil && r.broker == b.ID && r.epoch == b.Epoch
}

// decidingBroker returns the controller if it is a live broker, else the first live broker, or nil.
func decidingBroker(v *state.View) *state.Broker {
	controller, _ := v.Controller()
	brokers := slices.DeleteFunc(v.LiveBrokers(), func(b *state.Broker) bool { return b.ControllerOnly })
	if len(brokers) == 0 {
		return nil
	}
	i := slices.IndexFunc(brokers, func(b *state.Broker) bool { return b.ID == controller })
	return brokers[max(i, 0)]
}

// following returns c with a broker's values where c has none of its own. Brokers up to 0.10.0 do not publish the limits.
func following(c config.Config, broker Values) config.Config {
	number := func(key string) (int64, bool) {
		n, err := strconv.ParseInt(broker[key], 10, 64)
		return n, err == nil && c.FollowsBrokers(key)
	}
	if value, known := broker[keyDeleteTopics]; known && c.FollowsBrokers(keyDeleteTopics) {
		c.Topics.Delete = equivalent(keyDeleteTopics, value, "true")
	}
	if ms, ok := number(setting.FileDeleteDelayMs.Broker); ok {
		const longest = int64(1<<63-1) / int64(time.Millisecond)
		c.Log.DeleteDelay = time.Duration(min(ms, longest)) * time.Millisecond
	}
	if n, ok := number(keyMaxPartitions); ok {
		c.Topics.MaxPartitions = int32(n)
	}
	if n, ok := number(setting.MaxMetadataBytes.Name); ok {
		c.Topics.MaxMetadataBytes = int(n)
	}
	c.BrokersAdmitAnonymous = slices.ContainsFunc(split(broker[keyListeners], setSeparator), admitsAnonymous)
	return c
}

// admitsAnonymous reports whether a listener, as summarized in Values, needs no credentials from other hosts.
func admitsAnonymous(listener string) bool {
	needs := requirements(listener)
	return len(needs) == 0 || slices.Equal(needs, []string{"SSL"})
}
