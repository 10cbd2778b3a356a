package plan

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
)

// Bounds that keep a typing error from exhausting the machine.
const (
	maxNodes      = 9
	maxDirs       = 8
	maxInstances  = 100
	maxTopics     = 1000
	maxRepeat     = 10_000
	maxApps       = 100
	maxPartitions = 50_000  // of all topics; the default of max.partitions
	maxEvents     = 100_000 // with repetitions
	maxFileMiB    = 16
	maxValues     = 1_000_000 // in a file, with aliases expanded
)

var validName = regexp.MustCompile(`^\w[\w.-]{0,199}$`)

// Validate fills in the defaults of topics and applications, and records every mistake.
func (p *Plan) Validate(m *Mistakes) {
	if !p.validateSize(m) {
		return
	}
	c := p.Config
	machines := p.Machines()
	m.Require(c.Nodes >= 3 && machines <= maxNodes, "/config/nodes", "a cluster has 3 to %d nodes, including those that join", maxNodes)
	m.Require(c.Voters == 3 || c.Voters == 5 && c.Nodes >= 5, "/config/voters", "voters must be 3, or 5 with at least 5 nodes")
	m.Require(c.Dirs >= 1 && c.Dirs <= maxDirs, "/config/dirs", "dirs must be 1 to %d", maxDirs)
	for i, s := range c.Shapes {
		m.Require(1 <= s.MinISR && s.MinISR <= s.Replicas && s.Replicas <= c.Nodes, fmt.Sprint("/config/shapes/", i),
			"a shape needs 1 <= minISR <= replicas <= nodes")
	}
	m.Require(c.Partitions <= maxPartitions, "/config/partitions", "partitions must be at most %d", maxPartitions)
	m.Require(p.Strict || p.Limits == Limits{}, "/limits", "limits need `strict: true`")
	declared := p.topicNames()
	for i := range p.Apps {
		p.validateApp(m, i, declared)
	}
	var partitions int64
	for i := range p.Topics {
		p.validateTopic(m, i)
		partitions += int64(p.Topics[i].Partitions) * int64(max(p.Topics[i].Count, 1))
	}
	m.Require(partitions <= maxPartitions, "/topics", "the topics have %d partitions, and the limit is %d", partitions, maxPartitions)
	for i := range p.Events {
		p.validateEvent(m, i, machines)
	}
}

// validateSize reports whether the plan is small enough for the other checks.
func (p *Plan) validateSize(m *Mistakes) bool {
	before := len(m.all)
	m.Require(p.Repeat <= maxRepeat, "/repeat", "repeat must be at most %d", maxRepeat)
	events := len(p.Events) * min(max(p.Repeat, 1), maxRepeat)
	m.Require(events <= maxEvents, "/events", "the plan has %d events with its repetitions, and the limit is %d", events, maxEvents)
	m.Require(len(p.Topics) <= maxTopics, "/topics", "a plan lists at most %d topics; `count` makes several of one", maxTopics)
	m.Require(len(p.Apps) <= maxApps, "/apps", "a plan has at most %d applications", maxApps)
	return len(m.all) == before
}

func (p *Plan) topicNames() (names []string) {
	for _, t := range p.Topics {
		names = append(names, t.Name)
	}
	return names
}

func (p *Plan) validateTopic(m *Mistakes, i int) {
	t, at := &p.Topics[i], fmt.Sprint("/topics/", i)
	t.Partitions, t.Replicas = cmp.Or(t.Partitions, 3), cmp.Or(t.Replicas, 3)
	m.Require(validName.MatchString(t.Name), at+"/name", "a topic needs a name of letters, digits, '.', '_' and '-', not %q", t.Name)
	m.Require(!slices.ContainsFunc(p.Topics[:i], func(other Topic) bool { return other.Name == t.Name }), at+"/name", "two topics are named %s", t.Name)
	m.Require(t.Replicas <= p.Config.Nodes, at+"/replicas", "replicas must be 1 to %d", p.Config.Nodes)
	m.Require(t.Count <= maxTopics, at+"/count", "count must be 1 to %d", maxTopics)
	t.Count = min(t.Count, maxTopics)
	if slices.ContainsFunc(p.Apps, func(a App) bool { return a.OutputTopic() == t.Name || a.Produces == t.Name }) {
		t.Input = cmp.Or(t.Input, None)
		m.Require(t.Input == None, at+"/input", "an output topic takes no input")
	}
	m.Require(t.Input != "" || t.ID+t.Separator == "", at, "id and separator need an input file")
	if t.Encoding != "" {
		encodings := []string{Base64, Hex}
		m.Require(slices.Contains(encodings, t.Encoding), at+"/encoding", "%v", unknown("encoding", t.Encoding, encodings))
		m.Require(t.Input != "" && t.Input != None, at+"/encoding", "encoding needs an input file")
	}
	m.Require(t.Input != None || t.Rate == 0, at+"/rate", "a topic without input has no rate")
	_, err := regexp.Compile(t.ID)
	m.Require(err == nil, at+"/id", "%v", err)
}

func (p *Plan) validateEvent(m *Mistakes, i, machines int) {
	e, at := p.Events[i], fmt.Sprint("/events/", i)
	f, known := Faults[e.Kind]
	if !known {
		m.Add(at+"/kind", "%v", unknown("kind", e.Kind, slices.Sorted(maps.Keys(Faults))))
		return
	}
	target, err := p.target(e, machines)
	all, sequential := e.All || target.Role == All, e.After != nil
	m.Require(err == nil, at+"/target", "%v", err)
	m.Require(e.Target == "" && f.Scope != Application || e.Node == 0 && !e.All, at, "use target without node and all")
	m.Require(target.Role != Previous || sequential && i > 0, at+"/target", "previous needs `after` and an earlier event")
	m.Require(e.Kind != "join" || e.Target == "", at+"/target", "join adds the next node, and takes no target")
	m.Require(!all || f.Scope == OneNode && !f.Operation && !f.Destructive && !f.Alone, at, "%s cannot have all nodes as its target", e.Kind)
	m.Require(max(e.Node, e.Peer) <= machines, at, "the nodes are 1 to %d", machines)
	m.Require(e.Node >= 0 || e.When != "" && e.Node >= SecondNode, at+"/node", "only an event with `when` can name the nodes -1 and -2")
	m.Require(e.Peer == 0 || f.Links == WithPeer, at+"/peer", "%s takes no peer", e.Kind)
	m.Require(e.Dir == 0 || f.Uses == Disks, at+"/dir", "%s takes no dir", e.Kind)
	m.Require(e.Dir <= p.Config.Dirs, at+"/dir", "the log directories are 1 to %d", p.Config.Dirs)
	m.Require(e.Delay == 0 || f.delays(), at+"/delay", "%s takes no delay; `at` or `after` says when it begins", e.Kind)
	m.Require(e.Extra == 0 || all, at+"/extra", "extra needs all nodes as the target")
	m.Require(e.Lasts > 0 || f.Operation || m.lines[at+"/lasts"] > 0, at, "%s needs a duration, such as `lasts: 5s`", e.Kind)
	m.Require(sequential || !f.Alone, at, "%s cannot overlap other events: use `after` instead of `at`", e.Kind)
	m.Require(!p.Strict || sequential && !all, at, "a strict plan has one fault at a time: use `after` and a single target")
	previous := p.Events[max(i-1, 0)]
	m.Require(e.Episode >= previous.Episode, at, "this event needs `episode: %d` or a later one", previous.Episode)
	mixed := sequential && e.At > 0 || e.Episode == previous.Episode && sequential != (previous.After != nil)
	m.Require(!mixed, at, "the events of an episode must all use `at`, or all use `after`")
}
