package broker

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// setting defines one configuration key that can be changed at run time.
type setting struct {
	name  string
	typ   kmsg.ConfigType
	def   string
	check func(string) error // its error states the valid values, which the reference pages quote
	help  string
}

// noEffect starts the help of a setting that is accepted only for compatibility.
const noEffect = "No effect. "

const (
	maxInt32 = 1<<31 - 1
	maxInt64 = 1<<63 - 1
)

// canonical returns a value as Kafka describes it after parsing. Values are stored in this form, so
// readers need not be lenient.
func (s *setting) canonical(value string) string {
	value = strings.TrimSpace(value)
	switch s.typ {
	case kmsg.ConfigTypeBoolean:
		return strings.ToLower(value)
	case kmsg.ConfigTypeList:
		return strings.Join(distinct(listItems(value), itself), ",")
	case kmsg.ConfigTypeInt, kmsg.ConfigTypeLong:
		if n, err := strconv.ParseInt(value, 10, 64); err == nil {
			if s.name == "retention.bytes" { // Kafka treats every negative value as unlimited
				n = max(n, -1)
			}
			return strconv.FormatInt(n, 10)
		}
	}
	return value
}

// listItems splits a comma-separated list and trims its items.
func listItems(value string) []string {
	if strings.TrimSpace(value) == "" {
		return nil
	}
	items := strings.Split(value, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}

func findSetting(settings []setting, name string) (*setting, bool) {
	i, ok := slices.BinarySearchFunc(settings, name, func(s setting, n string) int { return strings.Compare(s.name, n) })
	if !ok {
		return nil, false
	}
	return &settings[i], true
}

// checkConfigs refuses unknown names and wrong values, all of them at once. Kafka's error code
// depends on the kind of resource.
func checkConfigs(configs map[string]string, find func(string) (*setting, bool), kind string, code *kerr.Error) *fault {
	var faults []string
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		if err := checkConfig(name, configs[name], find, kind); err != nil {
			faults = append(faults, err.Error())
		}
	}
	if faults != nil {
		return faultOf(code, strings.Join(faults, "; "))
	}
	return nil
}

func checkConfig(name, value string, find func(string) (*setting, bool), kind string) error {
	def, ok := find(name)
	if !ok {
		return fmt.Errorf("unknown %s config name: %s", kind, name)
	}
	if err := def.check(value); err != nil {
		return kafkaMessage(fmt.Sprintf("Invalid value %s for configuration %s: %v", clip(value), name, err))
	}
	return nil
}

// kafkaMessage is an error that is worded as in Kafka, for clients that match on the text.
type kafkaMessage string

func (m kafkaMessage) Error() string { return string(m) }

// clip truncates client input for use in an error message.
func clip(s string) string {
	if len(s) > 100 {
		return s[:100] + "..."
	}
	return s
}

func within(lo, hi int64) func(string) error {
	return func(v string) error {
		n, err := strconv.ParseInt(v, 10, 64)
		switch {
		case err == nil && n >= lo && n <= hi:
			return nil
		case hi == maxInt64:
			return fmt.Errorf("expected a 64-bit integer of at least %d", lo)
		}
		return fmt.Errorf("expected an integer from %d to %d", lo, hi)
	}
}

func boolean(v string) error {
	if !strings.EqualFold(v, "true") && !strings.EqualFold(v, "false") {
		return fmt.Errorf("expected true or false")
	}
	return nil
}

func oneOf(words ...string) func(string) error {
	return func(v string) error {
		if !slices.Contains(words, v) {
			return kafkaMessage("String must be one of: " + strings.Join(words, ", "))
		}
		return nil
	}
}

func listOf(words ...string) func(string) error {
	return func(v string) error {
		for _, item := range listItems(v) {
			if !slices.Contains(words, item) {
				return fmt.Errorf("expected a list with any of %s", strings.Join(words, ", "))
			}
		}
		return nil
	}
}

func fraction(v string) error {
	f, err := strconv.ParseFloat(v, 64)
	switch {
	case f < 0:
		return kafkaMessage("Value must be at least 0")
	case f > 1:
		return kafkaMessage("Value must be no more than 1")
	case err != nil || math.IsNaN(f):
		return fmt.Errorf("expected a number from 0 to 1")
	}
	return nil
}

// throttled is a list of partition:broker, or *, or empty (kafka.server.ThrottledReplicaListValidator).
func throttled(v string) error {
	if v == "" || v == "*" {
		return nil
	}
	for item := range strings.SplitSeq(v, ",") {
		p, b, _ := strings.Cut(strings.TrimSpace(item), ":")
		if within(0, maxInt32)(p) != nil || within(0, maxInt32)(b) != nil {
			return fmt.Errorf("expected a list of partition:broker pairs, or *")
		}
	}
	return nil
}

func anything(string) error { return nil }

func gzipLevel(v string) error {
	if v != "-1" && within(1, 9)(v) != nil {
		return fmt.Errorf("expected -1, or an integer from 1 to 9")
	}
	return nil
}

// only accepts the one value that disables an unsupported feature.
func only(value, reason string) func(string) error {
	return func(v string) error {
		if !strings.EqualFold(v, value) {
			return fmt.Errorf("expected %q, because %s", value, reason)
		}
		return nil
	}
}
