package zookeeper

import (
	"fmt"
	"strings"
)

// target is a kind of path under /admin, /config or /brokers.
type target struct {
	name    string
	prepare func(s *system) place
}

// place is an instance of a target, which is used until a write succeeds.
type place struct {
	path   string
	data   string        // what a tool would write
	effect func() string // observed through the Kafka port; nil or "" if there is none to observe
	entity string        // of the change notification that follows a write
	reset  func()        // undoes a write, if later targets depend on that

	moves bool // a write may start a reassignment
}

// targets returns all targets. Package zkcompat tests the writes during a reassignment.
func targets() (all []target) {
	for _, dir := range []string{"/admin", "/admin/delete_topics", "/brokers", "/brokers/ids", "/brokers/topics", "/brokers/seqid", "/config",
		"/config/changes", "/config/topics", "/config/clients", "/config/users", "/config/brokers", "/config/ips"} {
		all = append(all, target{dir, func(s *system) place {
			s.makeDir(dir)
			return place{path: dir, data: "x"}
		}})
	}
	for _, znode := range []string{"/admin/other", "/brokers/other", "/config/other", "/config/changes/config_change_0"} {
		for _, present := range []bool{false, true} {
			all = append(all, target{withPresence(znode, present), func(s *system) place {
				const data = `{"version":2,"entity_path":"clients/none"}`
				if present {
					s.put(znode, data)
				}
				return place{path: znode, data: data, reset: func() { s.remove(znode) }}
			}})
		}
	}
	all = append(all, brokerTargets()...)
	all = append(all, configTargets()...)
	return append(all, adminTargets()...)
}

func withPresence(name string, present bool) string {
	if present {
		return name + " (present)"
	}
	return name + " (absent)"
}

// onTopic is a target whose path and data contain <t>, a topic on broker 1.
func onTopic(name, data string) target {
	return target{name, func(s *system) place {
		topic := s.newTopic("[1]")
		znode, _, _ := strings.Cut(name, " ")
		return place{path: strings.ReplaceAll(znode, "<t>", topic), data: strings.ReplaceAll(data, "<t>", topic),
			effect: func() string { return s.partitions(topic) }, moves: znode == reassignments}
	}}
}

func brokerTargets() []target {
	const registration = `{"version":1,"host":"127.0.0.1","port":1,"jmx_port":-1}`
	const leaderAndISR = `{"controller_epoch":1,"leader":2,"version":1,"leader_epoch":9,"isr":[2]}`
	newTopic := func(name, data string) target {
		return target{name, func(s *system) place {
			topic := s.newName()
			return place{path: "/brokers/topics/" + topic, data: data, effect: func() string { return s.partitions(topic) }}
		}}
	}
	fixed := func(znode string) target {
		return target{znode, func(*system) place { return place{path: znode, data: registration} }}
	}
	return []target{
		fixed("/brokers/ids/1"), fixed("/brokers/ids/9"), fixed("/brokers/ids/1/other"),
		newTopic("/brokers/topics/<t> (absent)", `{"version":1,"partitions":{"0":[1,2],"1":[2]}}`),
		newTopic("/brokers/topics/<t> (absent, version 2)", `{"version":2,"partitions":{"0":[1]},"adding_replicas":{},"removing_replicas":{}}`),
		newTopic("/brokers/topics/<t> (absent, with a move)", `{"version":2,"partitions":{"0":[2,1]},"adding_replicas":{"0":[2]},"removing_replicas":{"0":[1]}}`),
		onTopic("/brokers/topics/<t> (more partitions)", `{"version":1,"partitions":{"0":[1],"1":[2]}}`),
		onTopic("/brokers/topics/<t> (same partitions)", `{"version":1,"partitions":{"0":[1]}}`),
		onTopic("/brokers/topics/<t> (other replicas)", `{"version":1,"partitions":{"0":[2]}}`),
		onTopic("/brokers/topics/<t> (with a move)", `{"version":2,"partitions":{"0":[1]},"adding_replicas":{},"removing_replicas":{"0":[1]}}`),
		onTopic("/brokers/topics/<t>/other", "x"),
		onTopic("/brokers/topics/<t>/partitions", "x"),
		onTopic("/brokers/topics/<t>/partitions/0", "x"),
		onTopic("/brokers/topics/<t>/partitions/1", "x"),
		onTopic("/brokers/topics/<t>/partitions/0/state", leaderAndISR),
	}
}

// configTarget is the configuration of an entity, in which <n> stands for a new name. A write sets key to
// value. If the znode is present before, it has key=old.
func configTarget(entity, key, old, value string) (both []target) {
	for _, present := range []bool{false, true} {
		both = append(both, target{withPresence(fmt.Sprintf("/config/%s %s=%s", entity, key, value), present), func(s *system) place {
			name := s.newName()
			typ, rest, _ := strings.Cut(entity, "/")
			effect := func() string { return s.quotas(name) }
			switch typ {
			case "topics", "brokers":
				name = s.newTopic("[1]")
				effect = func() string { return s.sizeLimit(name) }
			case "ips":
				name = rest
			}
			p := place{entity: strings.ReplaceAll(entity, "<n>", name), data: configDoc(key, value), effect: effect}
			p.path = "/config/" + p.entity
			p.reset = func() {
				s.remove(p.path)
				s.notify(p.entity)
			}
			s.makeDir(p.path[:strings.LastIndexByte(p.path, '/')])
			if s.remove(p.path); present {
				s.configure(p.entity, key, old)
			}
			return p
		}})
	}
	return both
}

func configTargets() (all []target) {
	const large = "900000"
	for _, c := range [][4]string{
		{"topics/<n>", "max.message.bytes", large, smallMessages},
		{"topics/<n>", "max.message.bytes", smallMessages, "small"},
		{"brokers/1", "message.max.bytes", large, smallMessages},
		{"brokers/<default>", "message.max.bytes", smallMessages, "small"},
		{"brokers/<default>", "message.max.bytes", large, smallMessages},
		{"clients/<n>", "producer_byte_rate", "1000", "2000"},
		{"clients/<n>", "producer_byte_rate", "1000", "0"},
		{"users/<n>", "consumer_byte_rate", "1000", "2000"},
		{"users/<n>/clients/app", "request_percentage", "10", "20"},
		{"ips/192.0.2.1", "connection_creation_rate", "10", "20"},
		{"ips/192.0.2.1", "connection_creation_rate", "10", "fast"},
	} {
		all = append(all, configTarget(c[0], c[1], c[2], c[3])...)
	}
	// barnabas would ignore these.
	for _, c := range [][3]string{
		{"brokers/01", "message.max.bytes", smallMessages},
		{"brokers/1", "ssl.keystore.type", "PKCS12"},
		{"users/a@b", "SCRAM-SHA-256", "salt=c2FsdA==,stored_key=a2V5,server_key=a2V5,iterations=4096"},
		{"users/a", "connection_creation_rate", "1"},
		{"clients/100%", "producer_byte_rate", "1000"},
		{"ips/localhost", "connection_creation_rate", "1"},
	} {
		all = append(all, target{fmt.Sprintf("/config/%s %s", c[0], c[1]), func(s *system) place {
			return place{path: "/config/" + c[0], data: configDoc(c[1], c[2]), reset: func() { s.remove("/config/" + c[0]) }}
		}})
	}
	for _, child := range []string{"clients", "other"} {
		all = append(all, target{"/config/users/<n>/" + child, func(s *system) place {
			user := "users/" + s.newName()
			s.configure(user)
			s.makeDir("/config/" + user + "/clients")
			return place{path: "/config/" + user + "/" + child, data: "x"}
		}})
	}
	return append(all, onTopic("/config/topics/<t>/other", "x"))
}

func adminTargets() []target {
	const election = "/admin/preferred_replica_election"
	elect := func(name, partition string) target {
		return target{name, func(s *system) place {
			topic := s.newTopic("[1,2]")
			s.put(reassignments, requestDoc(moveDoc(topic, "[2,1]")))
			s.await("the replicas are reordered", func() bool { return s.partitions(topic) == "0 on [2 1] led by 1" && !s.exists(reassignments) })
			return place{path: election, data: requestDoc(fmt.Sprintf(partition, topic)), effect: func() string { return s.partitions(topic) }}
		}}
	}
	return []target{
		onTopic("/admin/delete_topics/<t>", "x"),
		onTopic("/admin/delete_topics/<t>-absent", "x"),
		onTopic("/admin/delete_topics/<t>/other", "x"),
		elect(election, `{"topic":%q,"partition":0}`),
		elect(election+" (absent partition)", `{"topic":%q,"partition":1}`),
		elect(election+" (no partition)", `{"topic":%q}`),
		onTopic(reassignments, requestDoc(moveDoc("<t>", "[2]"))),
		onTopic(reassignments+" (same replicas)", requestDoc(moveDoc("<t>", "[1]"))),
		onTopic(reassignments+" (partition named twice)", requestDoc(moveDoc("<t>", "[2]"), moveDoc("<t>", "[1]"))),
		onTopic(reassignments+" (absent broker)", requestDoc(moveDoc("<t>", "[9]"))),
		onTopic(reassignments+" (broker named twice)", requestDoc(moveDoc("<t>", "[2,2]"))),
		onTopic(reassignments+" (no replicas)", requestDoc(moveDoc("<t>", "[]"))),
	}
}
