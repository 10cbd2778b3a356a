package plan

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Role says how the target of an event is chosen when the event begins.
type Role string

// The roles. Except for the first two, these are also their names in a file.
const (
	Node        Role = "node"
	Instance    Role = "instance"
	Controller  Role = "controller"
	Leader      Role = "leader"
	Follower    Role = "follower"
	Coordinator Role = "coordinator"
	Previous    Role = "previous" // the node of the previous event
	All         Role = "all"
)

// Target is the parsed form of Event.Target.
type Target struct {
	Role   Role
	Name   string // of a topic, group or application; an empty topic is the run's first
	Number int    // a node ID, a partition, or an instance from 1; instance 0 is all
}

// Target returns the target of an event. It cannot fail for a validated plan.
func (p Plan) Target(e Event) (Target, error) { return p.target(e, p.Machines()) }

// target is Target for a caller that has counted the machines, which takes a pass over all events.
func (p Plan) target(e Event, machines int) (Target, error) {
	if Faults[e.Kind].Scope == Application {
		return p.instance(e)
	}
	if id, err := strconv.Atoi(e.Target); err == nil && id >= 1 && id <= machines {
		return Target{Role: Node, Number: id}, nil
	}
	prefix, name, _ := strings.Cut(e.Target, ":")
	switch role := Role(prefix); {
	case e.Target == "" && e.Node > 0:
		return Target{Role: Node, Number: e.Node}, nil
	case e.Target == "":
		return Target{Role: Controller}, nil
	case name == "" && slices.Contains([]Role{Controller, Leader, Follower, Previous, All}, role), name != "" && role == Coordinator:
		return Target{Role: role, Name: name}, nil
	case role == Leader || role == Follower:
		return p.partition(role, name)
	}
	return Target{}, fmt.Errorf("there is no target %q; choose from 1 to %d, all, controller, leader:TOPIC-0, follower:TOPIC-0, coordinator:GROUP, previous. "+
		"Only a fault of applications, such as kill-app, targets an application", e.Target, machines)
}

func (p Plan) partition(role Role, name string) (Target, error) {
	var choices []string
	for _, t := range p.Topics {
		topics := t.Names()
		for _, topic := range topics {
			suffix, ok := strings.CutPrefix(name, topic+"-")
			if n, err := strconv.Atoi(suffix); ok && err == nil && n >= 0 && n < int(t.Partitions) {
				return Target{Role: role, Name: topic, Number: n}, nil
			}
		}
		choices = append(choices, fmt.Sprintf("%s-0 to %s-%d", topics[0], topics[len(topics)-1], t.Partitions-1))
	}
	return Target{}, unknown("partition", name, choices)
}

// instance parses NAME or NAME/NUMBER. An empty target is the first application that the event can affect.
func (p Plan) instance(e Event) (Target, error) {
	target, what, ofInput := e.Target, "application with a command", Faults[e.Kind].Input
	if ofInput {
		what = "consumer of the run's input"
	}
	var choices []string
	for _, a := range p.Apps {
		canBeTarget := !a.External
		if ofInput {
			canBeTarget = slices.ContainsFunc(p.Topics, func(t Topic) bool { return t.Name == a.Topic && t.Input != None })
		}
		for i := 0; i <= a.Instances && canBeTarget; i++ {
			name := strings.TrimSuffix(fmt.Sprint(a.Name, "/", i), "/0")
			if target == name || target == "" {
				return Target{Role: Instance, Name: a.Name, Number: i}, nil
			}
			choices = append(choices, name)
		}
	}
	return Target{}, unknown(what, target, choices)
}

func unknown(what, name string, choices []string) error {
	if len(choices) == 0 {
		return fmt.Errorf("there is no %s %q, and the plan declares none", what, name)
	}
	return fmt.Errorf("there is no %s %q; choose from %s", what, name, strings.Join(choices, ", "))
}
