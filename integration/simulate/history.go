package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// history is a cluster and what happens to it. As JSON it is a regression test.
type history struct {
	Seed   uint64  `json:"seed"` // also drives the clients and the disks
	Config config  `json:"config"`
	Events []event `json:"events"`
}

// config describes the cluster. The first shape is that of the workloads' topics.
type config struct {
	Nodes      int               `json:"nodes"`
	Voters     int               `json:"voters"`
	Racks      int               `json:"racks,omitempty"`
	Dirs       int               `json:"dirs"`
	Level      uint32            `json:"level,omitempty"` // 0 is the highest
	Shapes     []shape           `json:"shapes"`
	Partitions int32             `json:"partitions,omitempty"` // that are probed of each shape; 0 is 3
	Settings   map[string]string `json:"settings,omitempty"`
	Unclean    bool              `json:"unclean,omitempty"` // the probed topics permit unclean elections
	Drift      bool              `json:"drift,omitempty"`   // the lease clocks of odd nodes run fast by maxDrift
	Device     string            `json:"device,omitempty"`  // a key of disktime.Devices; without it only syncs take time
}

// shape is the redundancy of a topic.
type shape struct {
	Replicas int `json:"replicas"`
	MinISR   int `json:"minISR"`
}

func (s shape) String() string { return fmt.Sprintf("rf%d-min%d", s.Replicas, s.MinISR) }

// event is a fault or an operation. The events of one episode may overlap, and the cluster must
// recover before the next episode begins.
type event struct {
	Number  int      `json:"number"` // its index in the seed's full history
	Episode int      `json:"episode"`
	Kind    string   `json:"kind"`
	At      duration `json:"at"` // since the start of the episode
	Lasts   duration `json:"lasts"`
	Node    int      `json:"node"`            // an ID, raftLeader, or with When firstNode or secondNode
	When    string   `json:"when,omitempty"`  // a trigger, for which it waits from At on
	All     bool     `json:"all,omitempty"`   // it affects all nodes, and Node for Extra longer
	Extra   duration `json:"extra,omitempty"` // only with All
	Peer    int      `json:"peer,omitempty"`  // for a fault between two nodes
	Dir     int      `json:"dir,omitempty"`   // for a disk fault, from 1; 0 is every log directory
	Delay   duration `json:"delay,omitempty"` // for a kind that delays
}

// raftLeader stands for the node that leads the quorum when the event begins.
const raftLeader = 0

// duration is a time.Duration that JSON shows as text.
type duration time.Duration

func (d duration) String() string               { return time.Duration(d).String() }
func (d duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

func (d *duration) UnmarshalText(text []byte) error {
	parsed, err := time.ParseDuration(string(text))
	*d = duration(parsed)
	return err
}

func (e event) String() string {
	k, who, peer := kinds[e.Kind], fmt.Sprint("node ", e.Node), fmt.Sprint("node ", e.Peer)
	switch e.Node {
	case raftLeader:
		who = "the Raft leader"
	case firstNode:
		who, peer = "the first node", "the second"
	case secondNode:
		who, peer = "the second node", "the first"
	}
	text := fmt.Sprintf("%s: %s", e.Kind, who)
	switch {
	case e.All:
		text = fmt.Sprintf("%s: all nodes", e.Kind)
	case k.clusterWide:
		text = e.Kind
	case k.hasPeer:
		text += " and " + peer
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

func (h history) String() string {
	c := h.Config
	text := fmt.Sprintf("%d nodes, %d voters, %d racks, %d log directories each, topics %v", c.Nodes, c.Voters, c.Racks, c.Dirs, c.Shapes)
	if c.Level > 0 {
		text += fmt.Sprint(", feature level ", c.Level)
	}
	if len(c.Settings) > 0 {
		text += fmt.Sprint(", ", c.Settings)
	}
	if c.Unclean {
		text += ", unclean elections"
	}
	if c.Drift {
		text += ", drifting clocks"
	}
	if c.Device != "" {
		text += ", " + c.Device + " disks"
	}
	for _, e := range h.Events {
		text += fmt.Sprintf("\n%3d  episode %d, at %v  %v", e.Number, e.Episode, e.At, e)
	}
	return text
}

// episodes returns the events by episode.
func (h history) episodes() (all [][]event) {
	for i, e := range h.Events {
		if i == 0 || e.Episode != h.Events[i-1].Episode {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], e)
	}
	return all
}

func (h history) has(kind string) bool {
	return slices.ContainsFunc(h.Events, func(e event) bool { return e.Kind == kind })
}

// keeping returns the history with only the selected events.
func (h history) keeping(selected func(event) bool) history {
	h.Events = slices.DeleteFunc(slices.Clone(h.Events), func(e event) bool { return !selected(e) })
	return h
}

// chosen keeps the events in a comma-separated list of numbers.
func (h history) chosen(list string) (history, error) {
	var numbers []int
	for s := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(s)
		if err != nil || !slices.ContainsFunc(h.Events, func(e event) bool { return e.Number == n }) {
			return h, fmt.Errorf("seed %d has no event %q: its events have the numbers 0 to %d", h.Seed, s, len(h.Events)-1)
		}
		numbers = append(numbers, n)
	}
	return h.keeping(func(e event) bool { return slices.Contains(numbers, e.Number) }), nil
}

// encode returns JSON with one event per line.
func (h history) encode() string {
	line := func(v any) string {
		text, _ := json.Marshal(v) // the types have nothing that can fail
		return string(text)
	}
	var events []string
	for _, e := range h.Events {
		events = append(events, "\n  "+line(e))
	}
	return fmt.Sprintf("{\"seed\":%d,\n \"config\":%s,\n \"events\":[%s]}\n", h.Seed, line(h.Config), strings.Join(events, ","))
}

func decode(text string) (h history, err error) {
	in := json.NewDecoder(strings.NewReader(text))
	in.DisallowUnknownFields()
	if err := in.Decode(&h); err != nil {
		return h, err
	}
	if c := h.Config; c.Nodes < c.Voters || c.Voters < 3 || c.Dirs < 1 || c.Partitions < 0 || len(c.Shapes) == 0 {
		return h, fmt.Errorf("the configuration needs at least 3 voters, as many nodes, a log directory and a shape")
	}
	if device := h.Config.Device; device != "" && !slices.Contains(deviceNames, device) {
		return h, fmt.Errorf("the configuration has the unknown device %q: use one of %v", device, deviceNames)
	}
	for _, e := range h.Events {
		if _, known := kinds[e.Kind]; !known {
			return h, fmt.Errorf("event %d has the unknown kind %q", e.Number, e.Kind)
		}
		if err := e.checkTrigger(); err != nil {
			return h, err
		}
		if e.Node < secondNode || min(e.Peer, e.Dir) < 0 || max(e.Node, e.Peer) > h.Config.Nodes || e.Dir > h.Config.Dirs {
			return h, fmt.Errorf("event %d names a node or a log directory that the configuration lacks", e.Number)
		}
	}
	return h, nil
}
