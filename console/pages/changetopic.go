package pages

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/request"
	"github.com/barnabas-mq/barnabas/internal/shell"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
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
				Help:     "Separated by spaces, for example retention.ms=86400000 min.insync.replicas=2",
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
	for _, kv := range strings.Fields(s.get("settings")) {
		key, value, ok := strings.Cut(kv, "=")
		if !ok || key == "" {
			return nil, fmt.Errorf("settings: %q is not key=value", kv)
		}
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
		line = line.With("--config", kv)
	}
	p := &plan{
		Command: command{line: line},
		Button:  "Create the topic",
		Done:    "The topic " + name + " was created.",
		Next:    pageLink{"Open the topic", link("topics", name)},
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
		all, _ := settings(v, t.Name)
		in := input{Name: "setting", Label: "Setting", Choices: []choice{{"", "Choose one", false}}, Value: s.get("setting")}
		value := input{
			Name:     "value",
			Label:    "Value",
			Value:    s.get("value"),
			Optional: true,
			Wide:     true,
			Help:     "Leave empty for the broker default.",
		}
		for _, one := range all {
			in.Choices = append(in.Choices, choice{one.Name, one.Name, one.Name == in.Value})
			if _, submitted := s["value"]; one.Name == in.Value && !submitted {
				value.Value = one.Value
			}
		}
		return []input{topicInput(s), in, value}, nil
	},
	plan: func(v *visit, s formValues) (*plan, error) {
		topic := s.get("topic")
		key := s.get("setting")
		value := s.get("value")
		p := &plan{
			Does:    fmt.Sprintf("%s of the topic %s will be %s.", key, topic, value),
			Command: command{line: shell.Barnabas("config set topic", topic, key+"="+value)},
			Button:  "Apply",
			Done:    fmt.Sprintf("%s of the topic %s is %s.", key, topic, value),
			Next:    pageLink{"Back to the topic", link("topics", topic)},
		}
		if value == "" {
			p.Command.line = shell.Barnabas("config unset topic", topic, key)
			p.Does = fmt.Sprintf("%s of the topic %s will be reset to the broker default.", key, topic)
			p.Done = fmt.Sprintf("%s of the topic %s was reset to the broker default.", key, topic)
		}
		return p.withDryRun(alterConfig(v, v.node.Self(), kmsg.ConfigResourceTypeTopic, topic, key, value)), nil
	}}

var deleteTopic = change{name: "delete-topic", title: "Delete a topic", up: toTopic,
	form: func(v *visit, s formValues) ([]input, error) {
		_, err := topicNamed(v, s.get("topic"))
		return []input{topicInput(s)}, err
	},
	plan: func(v *visit, s formValues) (*plan, error) {
		name := s.get("topic")
		p := &plan{
			Does: fmt.Sprintf("The topic %s will be permanently deleted, with %s and all its committed offsets.",
				name, recordsIn(v, name)),
			Destroys: true,
			Command:  command{line: shell.Barnabas("topic delete", name)},
			Button:   "Delete the topic " + name,
			Done:     "The topic " + name + " was deleted.",
			Next:     pageLink{"Back to topics", link("topics")},
		}
		p.do = func() error {
			req, t := kmsg.NewPtrDeleteTopicsRequest(), kmsg.NewDeleteTopicsRequestTopic()
			req.SetVersion(6)
			t.Topic = &name
			req.Topics, req.TimeoutMillis = append(req.Topics, t), changeMillis
			resp, err := ask[*kmsg.DeleteTopicsResponse](v, v.node.Self(), req)
			if err != nil {
				return err
			}
			return firstError(resp.Topics, func(t *kmsg.DeleteTopicsResponseTopic) error {
				return changeError(t.ErrorCode, t.ErrorMessage)
			})
		}
		return p, nil
	}}

// recordsIn describes a topic's record count, estimated from the offsets of reachable leaders.
func recordsIn(v *visit, topic string) string {
	var of []id.TopicPartition
	v.view.Partitions(topic, func(n int32, _ *state.Partition) bool {
		of = append(of, id.TopicPartition{Topic: topic, Partition: n})
		return true
	})
	starts, ends := offsetsAt(v, of, request.Earliest), offsetsAt(v, of, request.Latest)
	var all total
	for _, tp := range of {
		start, known := starts[tp]
		end, ended := ends[tp]
		if !known || !ended {
			all.missing = true
			continue
		}
		all.add(int64(end - start))
	}
	if all.missing && all.sum == 0 {
		return "its records"
	}
	return all.write(display.Thousands(all.sum)) + " records"
}
