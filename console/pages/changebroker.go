package pages

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/shell"
)

func toBroker(s formValues) pageLink {
	return pageLink{"Broker " + s.get("broker"), link("brokers", s.get("broker"))}
}

var setBroker = change{name: "set-broker", title: "Change a broker setting", up: toBroker,
	form: func(v *visit, s formValues) ([]input, error) {
		_, configs, err := brokerConfigs(v, s.get("broker"))
		if err != nil {
			return nil, err
		}
		key := input{Name: "setting", Label: "Setting", Value: s.get("setting"), Choices: []choice{{Text: "Choose one"}},
			Help: "Other settings belong in the configuration file."}
		value := input{
			Name:     "value",
			Label:    "Value",
			Value:    s.get("value"),
			Optional: true,
			Wide:     true,
			Help:     "Leave empty to remove the override.",
		}
		scope := s.get("scope")
		for _, c := range configs {
			if !editable(&c) {
				continue
			}
			key.Choices = append(key.Choices, choice{c.Name, c.Name, c.Name == key.Value})
			// A form that is opened by a link starts with the setting's present value and scope.
			if _, entered := s["value"]; c.Name == key.Value && !entered {
				value.Value = orEmpty(c.Value)
				if c.Source == kmsg.ConfigSourceDynamicBrokerConfig {
					scope = cmp.Or(scope, "one")
				}
			}
		}
		return []input{{Name: "broker", Label: "Broker", Value: s.get("broker"), Given: true}, key, value,
			{
				Name:    "scope",
				Label:   "Scope",
				Value:   scope,
				Choices: choices(scope, "all", "all brokers", "one", "only broker "+s.get("broker")),
				Help:    "An override on one broker takes precedence over one for all brokers.",
			}}, nil
	},
	plan: planBrokerSetting}

func planBrokerSetting(v *visit, s formValues) (*plan, error) {
	broker, configs, err := brokerConfigs(v, s.get("broker"))
	if err != nil {
		return nil, err
	}
	key, value := s.get("setting"), s.get("value")
	if !slices.ContainsFunc(configs, func(c brokerConfig) bool { return c.Name == key && editable(&c) }) {
		return nil, fmt.Errorf("%s cannot be changed here: set it in the configuration file and restart the broker", key)
	}
	resource, target := "", "all brokers"
	if scope := s.get("scope"); scope == "one" {
		resource, target = fmt.Sprint(broker), fmt.Sprint("broker ", broker)
	} else if scope != "all" {
		return nil, fmt.Errorf("unknown scope %q: use all or one", scope)
	}
	p := &plan{
		Does:    fmt.Sprintf("%s will be set to %s for %s.", key, value, target),
		Done:    fmt.Sprintf("%s was set to %s for %s.", key, value, target),
		Command: command{line: shell.Barnabas("config set broker", cmp.Or(resource, "all"), key+"="+value)},
		Button:  "Apply",
		Next:    pageLink{"Back to the broker", toBroker(s).Path},
	}
	if value == "" {
		override := fmt.Sprintf("The override of %s for %s", key, target)
		p.Does, p.Done = override+" will be removed.", override+" was removed."
		p.Command.line = shell.Barnabas("config unset broker", cmp.Or(resource, "all"), key)
	}
	return p.withDryRun(alterConfig(v, broker, kmsg.ConfigResourceTypeBroker, resource, key, value)), nil
}

// alterConfig returns a function that sets one key of a resource, or deletes it if value is empty.
func alterConfig(v *visit, at id.BrokerID, typ kmsg.ConfigResourceType, name, key, value string) func(validateOnly bool) error {
	set := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: kmsg.IncrementalAlterConfigOpSet, Value: &value}
	if value == "" {
		set.Op, set.Value = kmsg.IncrementalAlterConfigOpDelete, nil
	}
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType = typ
	r.ResourceName = name
	r.Configs = append(r.Configs, set)
	return func(validateOnly bool) error {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.SetVersion(1)
		req.Resources, req.ValidateOnly = append(req.Resources, r), validateOnly
		resp, err := ask[*kmsg.IncrementalAlterConfigsResponse](v, at, req)
		if err != nil {
			return err
		}
		return firstError(resp.Resources, func(r *kmsg.IncrementalAlterConfigsResponseResource) error {
			return changeError(r.ErrorCode, r.ErrorMessage)
		})
	}
}
