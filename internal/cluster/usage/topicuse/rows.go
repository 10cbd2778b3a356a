package topicuse

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"
)

// Row is one application's use of one topic, on all nodes and connections.
type Row struct {
	Topic     string `json:"topic"`
	Role      Role   `json:"role"` // Producer or Consumer
	Client    string `json:"client"`
	Principal string `json:"principal"`
	Host      string `json:"host"`
	Library   string `json:"library"`
	Tool      bool   `json:"tool,omitempty"`    // see IsTool
	Evicted   bool   `json:"evicted,omitempty"` // it stands for clients whose names were evicted

	Acks   string   `json:"acks,omitempty"` // 0, 1 or all
	Format int8     `json:"format"`         // see Key.Format
	Codecs []string `json:"codecs,omitempty"`

	Groups       []string `json:"groups,omitempty"`
	HiddenGroups bool     `json:"hiddenGroups,omitempty"` // it has groups that the user may not describe
	ZooKeeper    bool     `json:"zookeeper,omitempty"`    // it is a ZooKeeper-based consumer

	BytesPerSecond float64   `json:"bytesPerSecond"`
	FirstSeen      time.Time `json:"firstSeen"`
	LastSeen       time.Time `json:"lastSeen"`
}

// HasWeakAcks reports whether the row is a producer with acks=0 or acks=1.
func (r *Row) HasWeakAcks() bool { return r.Role == Producer && r.Acks != "all" }

// codecNames is indexed by the codec's ID in the Kafka protocol.
var codecNames = []string{"none", "gzip", "snappy", "lz4", "zstd"}

// application is a Row under construction.
type application struct {
	Use
	groups  []string
	dialect string // the library that its ZooKeeper registration shows
}

// overlaps reports whether a was active while a member was in its group. Members are sampled every minute.
func (a *application) overlaps(member *Use) bool {
	return a.Last >= member.First-minuteMs && a.First <= member.Last+minuteMs
}

func (a *application) join(group string) {
	if group != "" && !slices.Contains(a.groups, group) {
		a.groups = append(a.groups, group)
	}
}

// location is a topic as used from one host.
type location struct{ topic, host string }

// merger combines uses into applications.
type merger struct {
	all       map[Key]*application // by key without the group
	consumers map[location]map[string][]*application
}

func (m *merger) add(u Use) *application {
	group := u.Group
	u.Group = ""
	a := m.all[u.Key]
	if a == nil {
		a = &application{Key: u.Key}
		m.all[u.Key] = a
		if u.Role == Consumer {
			at := location{u.Topic, u.Host}
			if m.consumers[at] == nil {
				m.consumers[at] = map[string][]*application{}
			}
			m.consumers[at][u.Client] = append(m.consumers[at][u.Client], a)
		}
	}
	a.Add(u.Activity)
	a.join(group)
	return a
}

// link adds u's group to the consumers that have its client ID and host, and reports whether there are any.
// A fetch names no group, and consumers talk to their coordinator on another connection.
func (m *merger) link(u *Use) (found bool) {
	for _, a := range m.consumers[location{u.Topic, u.Host}][u.Client] {
		switch {
		case u.Principal != "" && a.Principal != u.Principal:
			continue
		case u.ZooKeeper && !a.overlaps(u): // it has kept its client ID through an upgrade
			continue
		case u.ZooKeeper:
			a.ZooKeeper, a.dialect = true, u.Library
		}
		a.join(u.Group)
		found = true
	}
	return found
}

// fetcherOf returns the client ID with which a ZooKeeper-based member fetches, if that is not the default,
// its group's name. ZooKeeper does not have it. It is that of the consumer on the member's host that commits
// for the group, or else of the only one there that read the topic at the same time without a group.
func (m *merger) fetcherOf(member *Use) (clientID string, ok bool) {
	var committers, others []string
	for name, apps := range m.consumers[location{member.Topic, member.Host}] {
		for _, a := range apps {
			isOldLibrary := a.Library == "" // no ZooKeeper-based one reports its name
			switch {
			case !a.overlaps(member), !isOldLibrary, IsTool(name):
			case slices.Contains(a.groups, member.Group):
				committers = append(committers, name)
			case len(a.groups) == 0:
				others = append(others, name)
			}
		}
	}
	if len(committers) > 0 {
		others = committers
	}
	slices.Sort(others)
	if others = slices.Compact(others); len(others) != 1 {
		return "", false
	}
	return others[0], true
}

// addMembers links group members to their fetches. A member that has none becomes a consumer itself.
func (m *merger) addMembers(members []Use) {
	members = slices.DeleteFunc(members, func(u Use) bool { return !u.Evicted && m.link(&u) })
	for i := range members { // before any is linked, because several groups may share a client ID
		if u := &members[i]; u.ZooKeeper && !u.Evicted {
			if clientID, ok := m.fetcherOf(u); ok {
				u.Client = clientID
			}
		}
	}
	for _, u := range slices.DeleteFunc(members, func(u Use) bool { return !u.Evicted && m.link(&u) }) {
		u.Role = Consumer
		m.add(u)
	}
}

// Rows merges the uses that all nodes have reported. The rows are sorted by topic, with producers first.
func Rows(uses []Use, now int64) []Row {
	m := merger{all: map[Key]*application{}, consumers: map[location]map[string][]*application{}}
	var members []Use
	for _, u := range uses {
		switch u.Role {
		case Producer, Consumer:
			m.add(u)
		case Member:
			members = append(members, u)
		}
	}
	for i := range uses {
		if uses[i].Role == GroupOffsets {
			m.link(&uses[i])
		}
	}
	m.addMembers(members)
	rows := make([]Row, 0, len(m.all))
	for _, a := range m.all {
		rows = append(rows, a.row(now))
	}
	slices.SortFunc(rows, func(a, b Row) int {
		if a.Topic != b.Topic {
			return cmp.Compare(a.Topic, b.Topic)
		}
		return cmp.Or(cmp.Compare(b.Role, a.Role), cmp.Compare(a.Client, b.Client), cmp.Compare(a.Host, b.Host),
			cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Library, b.Library), cmp.Compare(a.Acks, b.Acks),
			cmp.Compare(a.Format, b.Format))
	})
	return rows
}

func (a *application) row(now int64) Row {
	r := Row{
		Topic: a.Topic, Role: a.Role, Client: a.Client, Principal: a.Principal, Host: a.Host, Library: cmp.Or(a.Library, a.dialect),
		Tool: IsTool(a.Client), Evicted: a.Evicted, Format: a.Format, ZooKeeper: a.ZooKeeper,
		Groups:         slices.Sorted(slices.Values(a.groups)),
		BytesPerSecond: math.Ceil(a.rate(now)),
		FirstSeen:      time.UnixMilli(a.First).UTC(),
		LastSeen:       time.UnixMilli(a.Last).UTC(),
	}
	switch {
	case a.hasWeakAcks():
		r.Acks = strconv.Itoa(int(a.Acks))
	case a.Role == Producer:
		r.Acks = "all"
	}
	for codec, name := range codecNames {
		if a.Codecs&(1<<codec) != 0 {
			r.Codecs = append(r.Codecs, name)
		}
	}
	return r
}
