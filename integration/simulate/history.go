package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// history is the part of a plan.Plan that the simulator runs. As a file it is a regression test.
type history struct {
	Seed   uint64 // also drives the clients and the disks
	Config config
	Events []event // in the order of time, without After and Target
}

type (
	config   plan.Cluster
	shape    = plan.Shape
	event    = plan.Event
	duration = plan.Duration
)

func shapeOf(replicas, minISR int) shape { return shape{Replicas: replicas, MinISR: minISR} }

// raftLeader stands for the node that leads the quorum when the event begins.
const raftLeader = 0

func (h history) String() string {
	c := h.Config
	text := fmt.Sprintf("%d nodes, %d voters, %d racks, %d log directories each, topics %v", c.Nodes, c.Voters, c.Racks, c.Dirs, c.Shapes)
	if c.Level > 0 {
		text += fmt.Sprint(", feature level ", c.Level)
	}
	if c.isMigrated() {
		text += ", migrated from Kafka " + c.Adopted
	}
	if c.Imported {
		text += ", imported segments"
	}
	if c.Dense {
		text += ", dense"
	}
	if c.OnlyProbes {
		text += ", only probes"
	}
	if c.Plaintext {
		text += ", plaintext"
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
func (h history) episodes() [][]event { return plan.Episodes(h.Events) }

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

// decode reads a plan. Events without numbers are numbered in the order of time.
func decode(text string) (history, error) {
	p, err := plan.Parse(text, adapt)
	h := history{Seed: p.Seed, Config: config(p.Config)}
	for _, episode := range plan.Episodes(p.Events) {
		h.Events = append(h.Events, plan.Timed(episode)...)
	}
	if !slices.ContainsFunc(h.Events, func(e event) bool { return e.Number > 0 }) {
		for i := range h.Events {
			h.Events[i].Number = i
		}
	}
	return h, err
}

// adapt validates a plan, rejects what only `make chaos` runs, and replaces targets with node IDs. It accepts
// a strict plan, because the simulator always checks progress during faults.
func adapt(p *plan.Plan, m *plan.Mistakes) {
	if p.Validate(m); m.Err() != nil {
		return
	}
	m.Require(len(p.Apps) == 0, "/apps", "applications need `make chaos`")
	m.Require(len(p.Topics) == 0, "/topics", "topics need `make chaos`; the simulator has config.shapes")
	_, err := kafkameta.ParseRelease(p.Config.Adopted)
	m.Require(p.Config.Adopted == "" || err == nil, "/config/adopted", "%v", err)
	isStatic := p.Config.Nodes == 3 && p.Count("join")+p.Count("wipe")+p.Count("forget") == 0
	m.Require(!p.Config.Plaintext || isStatic, "/config/plaintext", "plaintext needs three nodes, and no join, wipe or forget")
	m.Require(p.Limits == plan.Limits{}, "/limits", "limits need `make chaos`")
	m.Require(p.Workload == plan.Workload{}, "/workload", "workload needs `make chaos`")
	m.Require(p.Count("join")*max(p.Repeat, 1) <= 1, "/events", "the simulator has only one node that can join")
	c := &p.Config
	m.Require(c.Device == "" || slices.Contains(deviceNames, c.Device), "/config/device", "there is no device %q; choose from %v", c.Device, deviceNames)
	if len(c.Shapes) == 0 {
		c.Shapes = []shape{c.MainShape()}
	}
	for i := range p.Events {
		e, at := &p.Events[i], fmt.Sprint("/events/", i)
		_, known := kinds[e.Kind]
		m.Require(known, at, "%s needs `make chaos`; choose from %v", e.Kind, slices.Sorted(maps.Keys(kinds)))
		m.Require(e.Kind != "remove" || e.Target == "", at, "the simulator removes the last node, and takes no target")
		if err := checkTrigger(*e); err != nil {
			m.Add(at, "%v", err)
		}
		switch target, _ := p.Target(*e); target.Role {
		case plan.Controller:
		case plan.Node:
			e.Node = target.Number
		case plan.All:
			e.All = true
		default:
			m.Add(at, "the target %s needs `make chaos`; choose a node, controller or all", e.Target)
		}
		e.Target = ""
		if e.Kind == "stall" && e.Delay == 0 { // see plan.Event.Injection
			e.Kind = "hung-syncs"
		}
	}
}
