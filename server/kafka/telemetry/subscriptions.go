// Package telemetry implements client metrics (KIP-714).
//
// Subscriptions determines what a Client should push, a Reader decodes pushes, and Clients
// validates them and stores the latest values within fixed limits. Callers supply the time and do
// all locking.
package telemetry

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Settings of a subscription (org.apache.kafka.server.metrics.ClientMetricsConfigs).
const (
	Metrics  = "metrics"
	Interval = "interval.ms"
	Match    = "match"
)

// everything is the prefix that stands for all metrics.
const everything = "*"

// DefaultInterval is the default push interval, and the polling interval of clients without a
// subscription.
const DefaultInterval = 5 * time.Minute

// InstanceID names one run of a client.
type InstanceID [16]byte

// String is how Kafka's clients write it in their logs.
func (i InstanceID) String() string { return base64.RawURLEncoding.EncodeToString(i[:]) }

// Client holds the attributes that subscriptions match against.
type Client struct {
	Instance          InstanceID
	ID                string // client.id
	Software, Version string
	Address, Port     string
}

// attributes are what a subscription can match, by Kafka's names.
var attributes = map[string]func(*Client) string{
	"client_instance_id":      func(c *Client) string { return c.Instance.String() },
	"client_id":               func(c *Client) string { return c.ID },
	"client_software_name":    func(c *Client) string { return c.Software },
	"client_software_version": func(c *Client) string { return c.Version },
	"client_source_address":   func(c *Client) string { return c.Address },
	"client_source_port":      func(c *Client) string { return c.Port },
}

// pattern is a condition on one client attribute.
type pattern struct {
	of    func(*Client) string
	value *regexp.Regexp
}

// subscription is a parsed client-metrics configuration resource.
type subscription struct {
	metrics  []string // prefixes of names
	interval time.Duration
	match    []pattern // all must match
}

// Subscriptions is the set of configured subscriptions.
type Subscriptions []subscription

// FromView returns the subscriptions of a view.
func FromView(v *state.View) (all Subscriptions) {
	v.Configs(state.ClientMetrics, func(c *state.Config) bool {
		if len(c.Entries) == 0 { // Kafka's tools delete a subscription by deleting its settings
			return true
		}
		s := subscription{interval: DefaultInterval}
		if names, ok := c.Get(Metrics); ok {
			s.metrics = list(names)
		}
		if ms, err := strconv.Atoi(valueOf(c, Interval)); err == nil {
			s.interval = time.Duration(ms) * time.Millisecond
		}
		s.match, _ = parseMatch(valueOf(c, Match)) // validated when set
		all = append(all, s)
		return true
	})
	return all
}

func valueOf(c *state.Config, name string) string {
	v, _ := c.Get(name)
	return v
}

// list splits a setting as Kafka does.
func list(v string) []string {
	v = strings.TrimSpace(v)
	if v == "" {
		return nil
	}
	items := strings.Split(v, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}

// CheckMatch validates a value of the match setting.
func CheckMatch(v string) error {
	_, err := parseMatch(v)
	return err
}

func parseMatch(v string) (all []pattern, err error) {
	for _, item := range list(v) {
		name, value, ok := strings.Cut(item, "=")
		of := attributes[strings.TrimSpace(name)]
		value = strings.TrimSpace(value)
		if !ok || of == nil || value == "" || strings.Contains(value, "=") {
			return nil, fmt.Errorf(
				"%.100q must have the form attribute=regex, where attribute is client_id, client_instance_id, "+
					"client_software_name, client_software_version, client_source_address or client_source_port",
				item)
		}
		re, err := regexp.Compile("^(?:" + value + ")$")
		if err != nil {
			return nil, fmt.Errorf("%.100q is not a valid RE2 regular expression: %w", value, err)
		}
		all = append(all, pattern{of, re})
	}
	return all, nil
}

// Wanted is a client's effective subscription.
type Wanted struct {
	ID       int32    // checksum of the instance ID, interval and metrics
	Metrics  []string // prefixes of names
	Interval time.Duration
}

// wants reports whether a metric is subscribed. As in Kafka's clients, an empty prefix matches
// every name.
func (w *Wanted) wants(name []byte) bool {
	return slices.ContainsFunc(w.Metrics, func(prefix string) bool {
		return prefix == everything || bytes.HasPrefix(name, []byte(prefix))
	})
}

// Of merges the subscriptions that match c: the union of their metrics, at the shortest interval.
func (s Subscriptions) Of(c *Client) Wanted {
	w := Wanted{Metrics: []string{}}
	for i := range s {
		if slices.ContainsFunc(s[i].match, func(p pattern) bool { return !p.value.MatchString(p.of(c)) }) {
			continue
		}
		w.Metrics = append(w.Metrics, s[i].metrics...)
		if w.Interval == 0 || s[i].interval < w.Interval {
			w.Interval = s[i].interval
		}
	}
	w.Interval = cmp.Or(w.Interval, DefaultInterval)
	slices.Sort(w.Metrics)
	w.Metrics = slices.Compact(w.Metrics)
	if slices.Contains(w.Metrics, everything) {
		w.Metrics = []string{everything}
	}
	prefixBytes := binary.BigEndian.AppendUint64(c.Instance[:len(c.Instance):len(c.Instance)], uint64(w.Interval))
	w.ID = int32(crc32.ChecksumIEEE(append(prefixBytes, strings.Join(w.Metrics, ",")...)))
	return w
}
