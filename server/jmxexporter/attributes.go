package jmxexporter

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/internal/interop/jmxrules"
)

// Each row of the table in mbeans.go has a source, which emits the attributes of the row's MBeans: one MBean,
// or one for each topic, partition or request. This file defines the sources. They read the State of the
// scrape and the node's activity.Recorder.

// State is what a node reports at a scrape, besides its activity.
type State struct {
	// Starting means that the node has not served clients yet. The other fields are then unknown.
	Starting           bool
	Serving            bool
	ClusterID          string
	Replicas           []activity.Replica
	QueuedRequests     int64
	OfflineDirectories int64

	// As in Kafka, the rest is zero except on the controller.
	Controller                                bool
	Topics, Partitions, Offline, NotPreferred int64
	Groups                                    map[string]int64 // by state; nil if the coordinator did not respond
}

// reading is one pass over the table of MBeans.
type reading struct {
	State
	activity        *activity.Recorder
	requestVersions bool

	row     string // name of the current row
	yield   func(jmxrules.Attribute) bool
	stopped bool
}

// attributes iterates over the attributes of all MBeans.
func (r *reading) attributes(yield func(jmxrules.Attribute) bool) {
	r.yield = yield
	for _, row := range mbeans() {
		if !r.Starting || row.name == brokerState {
			r.row = row.name
			row.source.read(r)
		}
	}
}

// emit reports an attribute of the current row. properties is empty or starts with a comma.
func (r *reading) emit(properties, attribute string, value any) {
	r.stopped = r.stopped || !r.yield(jmxrules.Attribute{Bean: r.row + properties, Name: attribute, Value: value})
}

func (r *reading) meter(properties string, m *activity.Meter) {
	r.emit(properties, "Count", m.Count())
	r.rates(properties, m.Rates())
}

func (r *reading) rates(properties string, rates activity.Rates) {
	r.emit(properties, "MeanRate", rates.Mean)
	r.emit(properties, "OneMinuteRate", rates.OneMinute)
	r.emit(properties, "FiveMinuteRate", rates.FiveMinutes)
	r.emit(properties, "FifteenMinuteRate", rates.FifteenMinutes)
}

func (r *reading) histogram(properties string, h *activity.Histogram) {
	s := h.Summary()
	r.emit(properties, "Count", s.Count)
	r.emit(properties, "Min", s.Min)
	r.emit(properties, "Max", s.Max)
	r.emit(properties, "Mean", s.Mean)
	r.emit(properties, "StdDev", s.StdDev)
	r.emit(properties, "50thPercentile", s.Quantile(0.5))
	r.emit(properties, "75thPercentile", s.Quantile(0.75))
	r.emit(properties, "95thPercentile", s.Quantile(0.95))
	r.emit(properties, "98thPercentile", s.Quantile(0.98))
	r.emit(properties, "99thPercentile", s.Quantile(0.99))
	r.emit(properties, "999thPercentile", s.Quantile(0.999))
}

// source produces the MBeans of one row. kind and properties describe them in the reference.
type source struct {
	kind, properties string
	read             func(*reading)
}

func gauge(value func(*reading) any) source {
	return source{"gauge", "", func(r *reading) { r.emit("", "Value", value(r)) }}
}

func nodeMeter(event activity.Event) source {
	return source{"meter", "", func(r *reading) { r.meter("", &r.activity.Events[event]) }}
}

func topicMeter(event activity.TopicEvent) source {
	return source{"meter", "none, or topic", func(r *reading) {
		r.meter("", &r.activity.AllTopics[event])
		for name, topic := range r.activity.Topics.All {
			r.meter(",topic="+name, &topic[event])
		}
	}}
}

type replica = *activity.Replica

func partitionOf(p replica) string {
	return fmt.Sprintf(",topic=%s,partition=%d", p.Topic, p.Partition)
}

func perReplica(value func(replica) int64) source {
	return source{"gauge", "topic, partition", func(r *reading) {
		for i := range r.Replicas {
			p := &r.Replicas[i]
			if p.Open {
				r.emit(partitionOf(p), "Value", value(p))
			}
		}
	}}
}

func sumOfReplicas(value func(replica) int64) source {
	return gauge(func(r *reading) any {
		var sum int64
		for i := range r.Replicas {
			sum += value(&r.Replicas[i])
		}
		return sum
	})
}

func underReplicated(p replica) int64 { return oneIf(p.InSync < p.Replicas) }
func underMinISR(p replica) int64     { return oneIf(p.UnderMinISR) }

func oneIf(condition bool) int64 {
	if condition {
		return 1
	}
	return 0
}

func maxLag(r *reading) any {
	var lag int64
	for _, p := range r.Replicas {
		lag = max(lag, p.Lag)
	}
	return lag
}

func followerLags(r *reading) {
	for i := range r.Replicas {
		p := &r.Replicas[i]
		if p.Following {
			r.emit(fmt.Sprintf(",clientId=ReplicaFetcherThread-0-%d%s", p.Leader, partitionOf(p)), "Value", p.Lag)
		}
	}
}

// stateCode returns Kafka's code for the broker's state.
func stateCode(r *reading) any {
	const notRunning, starting, running int64 = 0, 1, 3
	switch {
	case r.Starting:
		return starting
	case r.Serving:
		return running
	}
	return notRunning
}

// groupsIn counts the groups in a state, or all groups if it is empty.
func groupsIn(wanted string) source {
	return source{"gauge", "", func(r *reading) {
		var sum int64
		for state, n := range r.Groups {
			if wanted == "" || state == wanted {
				sum += n
			}
		}
		if r.Groups != nil {
			r.emit("", "Value", sum)
		}
	}}
}

// kafkaSpelling converts the API names of package kmsg.
var kafkaSpelling = strings.NewReplacer("SASL", "Sasl", "ACL", "Acl", "SCRAM", "Scram", "ID", "Id")

func requestOf(api string) string { return ",request=" + kafkaSpelling.Replace(api) }

func requestRates(r *reading) {
	for name, api := range r.activity.APIs.All {
		if !r.requestVersions {
			r.meter(requestOf(name), &api.Requests)
			continue
		}
		for version, m := range api.Versions.All {
			r.meter(fmt.Sprintf("%s,version=%d", requestOf(name), version), m)
		}
	}
}

func errorRates(r *reading) {
	for name, api := range r.activity.APIs.All {
		for code, m := range api.Errors.All {
			text := "NONE"
			if code != 0 {
				text = kerr.TypedErrorForCode(code).Message
			}
			r.meter(requestOf(name)+",error="+text, m)
		}
	}
}

func requestTime(phase activity.Phase) source {
	return source{"histogram", "request", func(r *reading) {
		for name, api := range r.activity.APIs.All {
			if phase.MeasuredFor(name) {
				r.histogram(requestOf(name), &api.Times[phase])
			}
		}
	}}
}

func flushes(r *reading) {
	r.histogram("", &r.activity.FlushTime)
	r.rates("", r.activity.Events[activity.Flushes].Rates())
}

func connections(r *reading) {
	for name, l := range r.activity.Listeners.All {
		properties := ",listener=" + name + ",networkProcessor=0"
		closed := float64(l.Closed.Count()) // first, so that the difference is never negative
		opened := float64(l.Opened.Count())
		r.emit(properties, "connection-count", opened-closed)
		r.emit(properties, "connection-creation-total", opened)
		r.emit(properties, "connection-creation-rate", l.Opened.Rates().OneMinute)
		r.emit(properties, "connection-close-total", closed)
		r.emit(properties, "connection-close-rate", l.Closed.Rates().OneMinute)
	}
}
