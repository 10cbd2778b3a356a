package drift

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/control"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// Nodes exchange their Values, the settings that should be equal on all of them, so that a new node with laxer ones is
// refused and other differences are logged. A cluster that was migrated from Kafka keeps some of Kafka's defaults
// (Defaults), which a new node inherits here.

const (
	// methodOwn returns the Values of the callee's configuration file as JSON.
	methodOwn = "settings.own"
	// methodKept returns the callee's Defaults as a JSON object.
	methodKept = "settings.kept"
	// methodSurvey takes the broker ID that a new node asks for, and returns a clusterSettings. Both are JSON.
	methodSurvey = "settings.survey"
)

// keySecured is in the Values of a node for which config.Config.IsSecuredBroker holds. No rule compares it.
const keySecured = "barnabas.secured"

// clusterSettings is what a new node compares itself with.
type clusterSettings struct {
	Members []Member          `json:"members"`
	Dynamic Values            `json:"dynamic"` // the values that will override the new node's file
	Kept    map[string]string `json:"kept"`    // see Defaults
}

// Deps holds the dependencies of Service.
type Deps struct {
	Config   config.Config
	Defaults *Defaults
	// Resolved has the file's value of each setting that has synonyms, such as log.retention.hours.
	Resolved map[string]string
	// ClientCAs identifies the CAs whose client certificates this node accepts.
	ClientCAs func() []string
	Log       *slog.Logger
	Cluster   *peer.Cluster
	View      func() *state.View
	Life      *lifecycle.State
}

// Service publishes this node's settings and collects those of the others. It uses no metadata
// command, so it works at every feature level. It is safe for concurrent use.
type Service struct {
	Deps
	Brokers *BrokerSettings
}

// New registers RPC handlers, so it must be called before the cluster port starts.
func New(d Deps) *Service {
	s := &Service{Deps: d}
	s.Brokers = &BrokerSettings{own: &s.Config, view: s.View, ask: s.valuesOf}
	s.Cluster.Handle(methodOwn, func(context.Context, peer.Peer, []byte) ([]byte, error) { return json.Marshal(s.own()) })
	s.Cluster.Handle(methodKept, func(context.Context, peer.Peer, []byte) ([]byte, error) { return json.Marshal(s.Defaults.inForce) })
	s.Cluster.Handle(methodSurvey, s.handleSurvey)
	return s
}

func (s *Service) own() Values {
	d := describeConfig(s.Config, s.Resolved, s.ClientCAs())
	values := d.values()
	for _, key := range []string{keyMaxPartitions, setting.MaxMetadataBytes.Name} { // for BrokerSettings; no rule compares them
		values[key] = d.text[key]
	}
	if s.Config.IsSecuredBroker() {
		values[keySecured] = isSet
	}
	maps.DeleteFunc(values, func(key, _ string) bool {
		return slices.Contains(followedKeys, key) && s.Config.FollowsBrokers(key)
	})
	return values
}

// Members returns the registered nodes in ascending ID. It takes at most peers.QueryTimeout.
func (s *Service) Members(ctx context.Context) []Member {
	ctx, cancel := context.WithTimeout(ctx, peers.QueryTimeout)
	defer cancel()
	v := s.View()
	brokers := v.RegisteredBrokers()
	members := make([]Member, len(brokers))
	var wg sync.WaitGroup
	for i, b := range brokers {
		wg.Go(func() {
			members[i] = Member{b.ID, b.ControllerOnly, s.valuesOf(ctx, b).overriddenBy(dynamicValues(v.BrokerSources(b.ID, nil)))}
		})
	}
	wg.Wait()
	return members
}

// HasSecuredBroker reports whether config.Config.IsSecuredBroker holds for a node that responds.
func (s *Service) HasSecuredBroker(ctx context.Context) bool {
	return s.Config.IsSecuredBroker() || slices.ContainsFunc(s.Members(ctx), func(m Member) bool { return m.Values[keySecured] == isSet })
}

// SizeLimits returns the log.retention.bytes in the configuration file of each broker that responds.
func (s *Service) SizeLimits(ctx context.Context) map[id.BrokerID]int64 {
	limits := map[id.BrokerID]int64{}
	for _, m := range s.Members(ctx) {
		limit, err := strconv.ParseInt(m.Values[setting.RetentionBytes.Broker], 10, 64)
		if err == nil {
			limits[m.ID] = limit
		}
	}
	return limits
}

// valuesOf returns nil for a node that is down or does not respond.
func (s *Service) valuesOf(ctx context.Context, b *state.Broker) (values Values) {
	if b.Directory == s.Cluster.Self().Directory {
		return s.own()
	}
	if b.Liveness != state.Live {
		return nil
	}
	response, err := s.Cluster.Call(ctx, peer.ToDirectory(b.Directory), methodOwn, nil)
	if err != nil || json.Unmarshal(response, &values) != nil {
		return nil
	}
	return values
}

var errNoMembers = errors.New("that node belongs to no cluster yet, or is waiting for its quorum: " +
	"if all nodes are new, run `barnabas cluster init` on one of them")

func (s *Service) handleSurvey(ctx context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	var wanted id.BrokerID
	if err := json.Unmarshal(payload, &wanted); err != nil {
		return nil, fmt.Errorf("malformed request for settings: %w", err)
	}
	if s.Life.BrokerID() == id.NoBroker { // its view may lack members and dynamic values
		return nil, errNoMembers
	}
	members := s.Members(ctx)
	kept, err := s.keptBy(ctx, members)
	if err != nil {
		return nil, err
	}
	return json.Marshal(clusterSettings{members, dynamicValues(s.View().BrokerSources(wanted, nil)), kept})
}

func (s *Service) surveyThrough(ctx context.Context, seed peer.Target) (found clusterSettings, err error) {
	response, err := s.Cluster.Call(ctx, seed, methodSurvey, fmt.Appendf(nil, "%d", s.Config.NodeID))
	if err == nil {
		err = json.Unmarshal(response, &found)
	}
	return found, err
}

// CheckJoin compares this node with the cluster of the node at seed, before its first join. If it
// must not join, the error has control.CodeNotTakenIn. If it must restart first, the error is
// ErrNewDefaults. Any other error is retriable.
func (s *Service) CheckJoin(ctx context.Context, seed string) error {
	if s.Config.AllowDifferentSettings && s.Defaults.adopted {
		return nil
	}
	found, err := s.surveyThrough(ctx, peer.ToAddr(seed))
	if err != nil && s.Config.AllowDifferentSettings {
		return nil // the override must work in any case, and LogDifferences follows
	}
	if err != nil {
		return fmt.Errorf("cannot read the cluster's settings: %w", err)
	}
	err = s.Defaults.inherit(found.Kept)
	if err != nil || s.Config.AllowDifferentSettings {
		return err
	}
	objections := Objections(s.own().overriddenBy(found.Dynamic), found.Members)
	if len(objections) == 0 {
		return nil
	}
	return &peer.Error{
		Code: control.CodeNotTakenIn,
		Message: "it would admit clients or delete data that the other nodes would not:\n  " + strings.Join(objections, "\n  ") +
			"\nStart it with their settings (--config FILE) or, if the difference is intended, with --allow-different-settings",
	}
}

// LogDifferences logs the differences once, when the node has started, because a restart is never refused.
func (s *Service) LogDifferences(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-s.Life.Served:
		differences := Differences(s.Members(ctx))
		for _, key := range slices.Sorted(maps.Keys(differences)) {
			s.Log.Warn("a setting differs between nodes; unless a rolling change is in progress, correct their configuration",
				"key", key, "values", differences[key])
		}
	}
	return nil
}
