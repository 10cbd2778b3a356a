package console

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/caution"
)

var createTopic = change{
	name:  "create-topic",
	title: "Create a topic",
	up:    func(formValues) pageLink { return pageLink{"Topics", link("topics")} },
	form: func(_ *visit, s formValues) ([]input, error) {
		return []input{
			{Name: "topic", Label: "Name", Value: s.get("topic")},
			{
				Name:     "partitions",
				Label:    "Partitions",
				Value:    s.get("partitions"),
				Optional: true,
				Help:     "Leave empty for the broker default.",
			},
			{
				Name:     "copies",
				Label:    "Replication factor",
				Value:    s.get("copies"),
				Optional: true,
				Help:     "Leave empty for the broker default.",
			},
			{
				Name:     "settings",
				Label:    "Settings",
				Value:    s.get("settings"),
				Optional: true,
				Wide:     true,
				Help:     "Separated by spaces, for example retention.ms=7d min.insync.replicas=2",
			},
		}, nil
	},
	plan: planTopic,
}

// wholeNumber parses an optional positive integer. It returns -1 for empty text.
func wholeNumber(text, what string, bits int) (int64, error) {
	if text == "" {
		return -1, nil
	}
	n, err := strconv.ParseInt(text, 10, bits)
	if err != nil || n < 1 {
		return 0, fmt.Errorf("%s: %q is not a positive integer", what, text)
	}
	return n, nil
}

func planTopic(v *visit, s formValues) (*plan, error) {
	name := s.get("topic")
	partitions, err := wholeNumber(s.get("partitions"), "partitions", 32)
	if err != nil {
		return nil, err
	}
	copies, err := wholeNumber(s.get("copies"), "replication factor", 16)
	if err != nil {
		return nil, err
	}
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = name
	t.NumPartitions = int32(partitions)
	t.ReplicationFactor = int16(copies)
	line := shell.Barnabas("topic create", name)
	if partitions > 0 {
		line = line.With("--partitions", s.get("partitions"))
	}
	if copies > 0 {
		line = line.With("--replication-factor", s.get("copies"))
	}
	p := &plan{
		Button: "Create the topic",
		Done:   "The topic " + name + " was created.",
		Next:   pageLink{"Open the topic", link("topics", name)},
	}
	var overrides []detail
	for kv := range strings.FieldsSeq(s.get("settings")) {
		key, value, ok := strings.Cut(kv, "=")
		if !ok || key == "" {
			return nil, fmt.Errorf("settings: %q is not key=value", kv)
		}
		value, err := parseValue(key, value)
		if err != nil {
			return nil, err
		}
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
		line = line.With("--config", key+"="+value)
		overrides = append(overrides, detail{What: key, Then: shownValue(key, value)})
		if mistake := request.UnitMistake(key, value); mistake != "" {
			p.Warnings = append(p.Warnings, asSentence(mistake))
		}
	}
	p.Command.line = line
	if len(overrides) > 0 {
		p.Details = settingsTable(overrides, false)
	}
	return p.withDryRun(func(trial bool) error {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.SetVersion(7)
		req.Topics = append(req.Topics, t)
		req.ValidateOnly = trial
		req.TimeoutMillis = changeMillis
		resp, err := ask[*kmsg.CreateTopicsResponse](v, v.node.Self(), req)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			if err := changeError(t.ErrorCode, t.ErrorMessage); err != nil {
				return err
			}
			if p.Does = "This creates the topic " + name; t.NumPartitions > 0 { // omitted if the user lacks permission to see it
				p.Does += " with " + shape(int(t.NumPartitions), int(t.ReplicationFactor))
				for _, c := range req.Topics[0].Configs {
					addMinISRWarning(p, c.Name, *c.Value, int(t.ReplicationFactor))
				}
			}
			p.Does += "."
		}
		return nil
	}), nil
}

// topicInput is the topic that a change is about.
func topicInput(s formValues) input {
	return input{Name: "topic", Label: "Topic", Value: s.get("topic"), Given: true}
}

var setTopic = change{name: "set-topic", title: "Change a setting", up: toTopic,
	form: func(v *visit, s formValues) ([]input, error) {
		t, err := topicNamed(v, s.get("topic"))
		if err != nil {
			return nil, err
		}
		configs, err := topicConfigs(v, t.Name)
		key, value := settingInputs(s, configs)
		value.Help = "Leave empty for the broker default."
		return []input{topicInput(s), key, value}, err
	},
	plan: planTopicSetting}

// settingLink returns the URL of the form for one setting of a topic.
func settingLink(topic, key string) string {
	return actionLink("Change", setTopic, key, "topic", topic, "setting", key).Link
}

func topicConfigs(v *visit, topic string) ([]describedConfig, error) {
	return describeConfigs(v, v.node.Self(), kmsg.ConfigResourceTypeTopic, topic)
}

func planTopicSetting(v *visit, s formValues) (*plan, error) {
	t, err := topicNamed(v, s.get("topic"))
	if err != nil {
		return nil, err
	}
	configs, err := topicConfigs(v, t.Name)
	if err != nil {
		return nil, err
	}
	c, err := parseSettingChange(s, kmsg.ConfigSourceDynamicTopicConfig, configs)
	if err != nil {
		return nil, err
	}
	p := &plan{
		Does:    fmt.Sprintf("%s of the topic %s will be %s.", c.key, t.Name, shownValue(c.key, c.value)),
		Command: command{line: shell.Barnabas("config set topic", t.Name, c.key+"="+c.value)},
		Button:  "Apply",
		Done:    fmt.Sprintf("%s of the topic %s is %s.", c.key, t.Name, shownValue(c.key, c.value)),
		Next:    pageLink{"Back to the topic", link("topics", t.Name)},
		basis:   []any{t.ID},
	}
	if c.value == "" {
		p.Command.line = shell.Barnabas("config unset topic", t.Name, c.key)
		p.Does = fmt.Sprintf("%s of the topic %s will be reset to the broker default.", c.key, t.Name)
		p.Done = fmt.Sprintf("%s of the topic %s was reset to the broker default.", c.key, t.Name)
	}
	c.addTo(p)
	if first, exists := v.view.Partition(t.Name, 0); exists {
		addMinISRWarning(p, c.key, c.After(c.key), len(first.Target()))
	}
	if p.Destroys {
		addRecordsAtRisk(v, t, c, p)
	}
	return p.withDryRun(alterConfig(v, v.node.Self(), kmsg.ConfigResourceTypeTopic, t.Name, c.key, c.value)), nil
}

func addMinISRWarning(p *plan, key, value string, replicationFactor int) {
	if warning := caution.MinISR(key, value, replicationFactor); warning != "" {
		p.Warnings = append(p.Warnings, asSentence(warning))
	}
}

// addRecordsAtRisk adds how many records a topic has, and how many of them are older than a shorter retention allows.
func addRecordsAtRisk(v *visit, t *state.Topic, c settingChange, p *plan) {
	all := countRecords(v, t, request.Latest)
	p.basis = append(p.basis, magnitude(all.sum))
	text := "The topic has " + describeRecords(all)
	if ms, ok := c.ShorterRetention(); ok {
		old := countRecords(v, t, max(v.now.UnixMilli()-ms, 0))
		p.basis = append(p.basis, magnitude(old.sum))
		switch {
		case old.missing || all.sum == 0:
		case old.sum >= all.sum:
			text += ", all of them beyond the new retention"
		default:
			text += ", " + number(old.sum) + " of them beyond the new retention"
		}
	}
	p.Warnings = append(p.Warnings, text+". Changing the setting back does not restore deleted records.")
}

// countRecords estimates from offsets how many records of a topic precede a timestamp, or request.Latest.
func countRecords(v *visit, t *state.Topic, until int64) (count total) {
	var of []id.TopicPartition
	for n := range t.Partitions {
		of = append(of, id.TopicPartition{Topic: t.Name, Partition: n})
	}
	starts, ends := offsetsAt(v, of, request.Earliest), offsetsAt(v, of, request.Latest)
	limits := ends
	if until != request.Latest {
		limits = listByArrival(v, of, until).offsets()
	}
	for _, tp := range of {
		start, hasStart := starts[tp]
		end, hasEnd := ends[tp]
		limit, hasLimit := limits[tp]
		switch {
		case !hasStart || !hasEnd || !hasLimit:
			count.missing = true
		case limit < 0: // no record at or after the timestamp
			count.add(int64(end - start))
		default:
			count.add(int64(limit - start))
		}
	}
	return count
}

func describeRecords(count total) string {
	if count.missing && count.sum == 0 {
		return "an unknown number of records"
	}
	if count.sum == 1 {
		return count.Number() + " record"
	}
	return count.Number() + " records"
}
