package state

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// A cluster is secured once a broker reports that its Kafka clients must authenticate, while no broker advertises
// a plaintext listener to other hosts. High-level consumers on those hosts cannot read from it, so shared sides would
// only let ZooKeeper clients see and change the groups of authenticated clients. Its sides are separate by default.
//
// The mark is never removed, because joining sides needs an operator's choice. The cluster-wide setting overrides it.

// SecuredSidesLevel is the feature level from which a secured cluster has separate sides by default.
const SecuredSidesLevel = release012Level

// BuiltInSides returns the sides that groups have if neither their own nor the cluster-wide setting has a value.
func (v *View) BuiltInSides() string { return v.meta.builtInSides() }

func (m meta) builtInSides() string {
	if m.Secured {
		return setting.SidesSeparate
	}
	return setting.SidesShared
}

// SecuredSides is what happens to the sides of groups when their cluster is marked as secured.
type SecuredSides struct {
	ChangesDefault bool
	Separated      []string // in ascending name
	// Mixed has the groups that keep their shared sides, because separating them would deliver each record twice.
	Mixed []string
}

// PreviewSecuredSides returns what would happen at SecuredSidesLevel if a broker's clients must authenticate.
func (v *View) PreviewSecuredSides() SecuredSides {
	if !v.canMarkSecured(v.meta) {
		return SecuredSides{}
	}
	return v.planSecuredSides()
}

func (t *tables) canMarkSecured(at meta) bool {
	_, brokers := t.brokers.collect("")
	return !at.Secured && !slices.ContainsFunc(brokers, (*Broker).offersPlaintext)
}

// offersPlaintext reports whether the broker advertises a PLAINTEXT listener to other hosts. One that is down counts,
// because it may only be restarting.
func (b *Broker) offersPlaintext() bool {
	return b.Liveness != Unregistered && slices.ContainsFunc(b.Endpoints, func(e Endpoint) bool {
		address, _ := netip.ParseAddr(e.Host) // a host name gives the zero address
		isLocal := address.IsLoopback() || strings.EqualFold(e.Host, "localhost")
		return e.SecurityProtocol() == "PLAINTEXT" && !isLocal
	})
}

func (t *tables) planSecuredSides() SecuredSides {
	if t.clusterSides() != "" {
		return SecuredSides{}
	}
	plan := SecuredSides{ChangesDefault: true}
	walk(t.groups.rows, "", func(g *Group) bool {
		switch {
		case t.ownSides(g.Name) != "":
		case t.runsOnBothSides(g):
			plan.Mixed = append(plan.Mixed, g.Name)
		default:
			plan.Separated = append(plan.Separated, g.Name)
		}
		return true
	})
	return plan
}

// markSecured follows a broker's report that its clients must authenticate. It converts the groups in the same entry.
func (s *clusterOwner) markSecured() {
	if s.meta.Level < SecuredSidesLevel || !s.read.canMarkSecured(s.meta) {
		return
	}
	plan := s.read.planSecuredSides()
	for _, group := range plan.Mixed {
		s.configsOwner.setOwnSides(group, setting.SidesShared)
	}
	s.meta.Secured = true
	for _, group := range plan.Separated {
		s.groupsOwner.convertSides(group, nil)
	}
}
