// Package plan defines the file format and the fault table that `make chaos` and `make simulate` share.
// A plan describes a cluster, its topics and applications, and timed events. The package runs nothing.
// docs/reference/chaos.md documents the format.
//
// An event is a fault or an operation, of a kind that Faults defines. An episode is a group of events, after
// which the cluster must recover. A trigger is a step of a protocol for which an event of the simulator can
// wait. A mistake is an error in a plan, which is reported with its line (file.go).
package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Plan is a scenario of `make chaos`, or a history of the simulator.
type Plan struct {
	Seed   uint64  `json:"seed,omitempty"` // drives the clients and the disks
	Config Cluster `json:"config,omitzero"`
	// Strict adds the checks of each kind of fault, and holds a long fault until the clients have
	// made progress despite it. The events must use After.
	Strict   bool     `json:"strict,omitempty"`
	Limits   Limits   `json:"limits,omitzero"`
	Workload Workload `json:"workload,omitzero"`
	Topics   []Topic  `json:"topics,omitempty"`
	Apps     []App    `json:"apps,omitempty"`
	Repeat   int      `json:"repeat,omitempty"` // how often the events run; Parse expands it
	Events   []Event  `json:"events"`
}

// Cluster describes the initial nodes.
type Cluster struct {
	Nodes      int               `json:"nodes"`
	Voters     int               `json:"voters"`
	Racks      int               `json:"racks,omitempty"`
	Dirs       int               `json:"dirs"`                 // log directories of each node
	Level      uint32            `json:"level,omitempty"`      // the feature level; 0 is the highest
	Shapes     []Shape           `json:"shapes,omitempty"`     // of the probed topics; the first is also that of the workload
	Partitions int32             `json:"partitions,omitempty"` // of each probed topic; 0 is 3
	Settings   map[string]string `json:"settings,omitempty"`
	Unclean    bool              `json:"unclean,omitempty"` // the probed topics permit unclean elections

	// Adopted is a release of Kafka. The nodes get the defaults that a migration from it keeps.
	Adopted string `json:"adopted,omitempty"`

	// Only the simulator has these.
	Drift  bool   `json:"drift,omitempty"`  // the lease clocks of odd nodes run fast
	Device string `json:"device,omitempty"` // a key of disktime.Devices; without it only syncs take time

	Dense      bool `json:"dense,omitempty"`      // quiet time is skipped, and a single fault has the manual's limits
	OnlyProbes bool `json:"onlyProbes,omitempty"` // the workloads of `make chaos` do not run
	Plaintext  bool `json:"plaintext,omitempty"`  // the three nodes form a static quorum without certificates
	Imported   bool `json:"imported,omitempty"`   // the probed logs begin with segments in formats 0 and 1
}

// New returns a plan with the default cluster.
func New(events ...Event) Plan {
	return Plan{Config: Cluster{Nodes: 3, Voters: 3, Dirs: 1}, Events: events}
}

// Shape is the redundancy of a topic.
type Shape struct {
	Replicas int `json:"replicas"`
	MinISR   int `json:"minISR"`
}

func (s Shape) String() string { return fmt.Sprintf("rf%d-min%d", s.Replicas, s.MinISR) }

// MainShape returns the shape of the workload's topics.
func (c Cluster) MainShape() Shape {
	if len(c.Shapes) == 0 {
		return Shape{Replicas: 3, MinISR: 2}
	}
	return c.Shapes[0]
}

// Limits holds the extra bounds of a strict plan. Zero disables a bound.
type Limits struct {
	Rebalances int      `json:"rebalances,omitempty"` // of any one group, from the first fault to the last
	Failover   Duration `json:"failover,omitempty"`   // until other nodes take over the faulty node's leaderships
	Recovery   Duration `json:"recovery,omitempty"`   // from the start of a partial failure until service is normal
	Write      Duration `json:"write,omitempty"`      // of an acks=all write beside a demoted node
}

// Workload configures the clients of `barnabas verify`; see verify.Options.
type Workload struct {
	Rate    int  `json:"rate,omitempty"`
	Topics  int  `json:"topics,omitempty"`
	NoMoves bool `json:"noMoves,omitempty"`
}

// None is the value of Topic.Input, App.Topic or App.Output that disables it.
const None = "none"

// The values of Topic.Encoding.
const Base64, Hex = "base64", "hex"

// Topic is a topic that the run creates and feeds.
type Topic struct {
	Name       string            `json:"name"`
	Partitions int32             `json:"partitions,omitempty"`
	Replicas   int               `json:"replicas,omitempty"`
	Settings   map[string]string `json:"settings,omitempty"`
	Count      int               `json:"count,omitempty"`     // makes it this many topics, which share the input; see Names
	Input      string            `json:"input,omitempty"`     // a file with one record per line, or None; empty generates records
	Encoding   string            `json:"encoding,omitempty"`  // of the keys and values in Input: Base64 or Hex; empty is text
	Separator  string            `json:"separator,omitempty"` // ends the key in a line of Input
	ID         string            `json:"id,omitempty"`        // a regular expression that finds a record's identity in Input and in output
	Rate       int               `json:"rate,omitempty"`      // records per second
}

// Names returns the topic's name, or with a Count NAME-1, NAME-2 and so on.
func (t Topic) Names() (names []string) {
	if t.Count == 0 {
		return []string{t.Name}
	}
	for i := range t.Count {
		names = append(names, fmt.Sprint(t.Name, "-", i+1))
	}
	return names
}

// RetainsAll reports whether the topic has no setting that may delete records during a run.
func (t Topic) RetainsAll() bool {
	return !strings.Contains(t.Settings["cleanup.policy"], "compact") && t.Settings["retention.ms"] == "" && t.Settings["retention.bytes"] == ""
}

// Event is a fault or an operation. The events of an episode either all use At, and may overlap, or all
// use After. The cluster must recover before the next episode begins.
type Event struct {
	Number  int       `json:"number,omitempty"` // its index in the seed's full history
	Episode int       `json:"episode,omitempty"`
	At      Duration  `json:"at,omitempty"`    // since the start of the episode
	After   *Duration `json:"after,omitempty"` // since the end of the previous event
	Kind    string    `json:"kind"`
	Target  string    `json:"target,omitempty"` // see Plan.Target; replaces Node and All
	Node    int       `json:"node,omitempty"`   // an ID, 0 for the controller, or with When FirstNode or SecondNode
	When    string    `json:"when,omitempty"`   // a trigger of the simulator, for which it waits from At on
	Lasts   Duration  `json:"lasts"`
	All     bool      `json:"all,omitempty"`   // it affects all nodes, and Node for Extra longer
	Extra   Duration  `json:"extra,omitempty"` // only with All
	Peer    int       `json:"peer,omitempty"`  // for a fault between two nodes
	Dir     int       `json:"dir,omitempty"`   // for a disk fault, from 1; 0 is every log directory
	Delay   Duration  `json:"delay,omitempty"` // for a kind that delays
}

// The values of Event.Node that stand for the nodes of its trigger. The other one is then its peer.
const FirstNode, SecondNode = -1, -2

func (e Event) String() string {
	k, who := Faults[e.Kind], fmt.Sprint("node ", e.Node)
	switch e.Node {
	case 0:
		who = cmp.Or(e.Target, "the Raft leader")
		if k.Scope == Application {
			who = cmp.Or(e.Target, "the application")
		}
	case FirstNode:
		who = "the first node"
	case SecondNode:
		who = "the second node"
	}
	text := fmt.Sprintf("%s: %s", e.Kind, who)
	switch {
	case e.All:
		text = fmt.Sprintf("%s: all nodes", e.Kind)
	case k.Operation || k.Scope == AllNodes:
		text = e.Kind
	case k.Links == WithPeer && e.Node < 0:
		text += " and the other"
	case k.Links == WithPeer && e.Peer > 0:
		text += fmt.Sprint(" and node ", e.Peer)
	}
	if e.When != "" {
		text += ", on " + e.When
	}
	if e.Dir > 0 {
		text += fmt.Sprint(", log directory ", e.Dir)
	}
	if e.Delay > 0 {
		text += fmt.Sprint(", by ", e.Delay)
	}
	text += fmt.Sprint(", for ", e.Lasts)
	if e.Extra > 0 {
		text += fmt.Sprintf(" (%s for %v more)", who, e.Extra)
	}
	return text
}

// Episodes groups events by episode.
func Episodes(events []Event) (all [][]Event) {
	for i, e := range events {
		if i == 0 || e.Episode != events[i-1].Episode {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], e)
	}
	return all
}

// Timed returns an episode in the order of time, with At in place of After.
func Timed(episode []Event) (timed []Event) {
	var end Duration
	for _, e := range episode {
		if e.After != nil {
			e.At, e.After = end+*e.After, nil
		}
		end = e.At + e.Lasts + e.Extra
		timed = append(timed, e)
	}
	slices.SortStableFunc(timed, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	return timed
}

// Length returns the planned time of all episodes.
func (p Plan) Length() (total time.Duration) {
	for _, episode := range Episodes(p.Events) {
		var end Duration
		for _, e := range Timed(episode) {
			end = max(end, e.At+e.Lasts+e.Extra)
		}
		total += time.Duration(end)
	}
	return total
}

// Count returns the number of events of a kind.
func (p Plan) Count(kind string) (n int) {
	for _, e := range p.Events {
		if e.Kind == kind {
			n++
		}
	}
	return n
}

// Machines returns the number of nodes, including those that join later.
func (p Plan) Machines() int { return p.Config.Nodes + p.Count("join") }

// Duration is a time.Duration that files show as text.
type Duration time.Duration

func (d Duration) String() string { return time.Duration(d).String() }

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, err := time.ParseDuration(string(text))
	*d = Duration(parsed)
	return err
}
