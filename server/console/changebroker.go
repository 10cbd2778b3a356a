package console

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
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
		key, value := settingInputs(s, configs)
		key.Help = "Other settings belong in the configuration file."
		value.Help = "Leave empty to remove the override."
		scope := s.get("scope")
		isOverridden := slices.ContainsFunc(configs, func(c describedConfig) bool {
			return c.Name == key.Value && c.Source == kmsg.ConfigSourceDynamicBrokerConfig
		})
		// A form that is opened by a link starts with the setting's present scope.
		if _, entered := s["value"]; isOverridden && !entered {
			scope = cmp.Or(scope, "one")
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
	key := s.get("setting")
	if !slices.ContainsFunc(configs, func(c describedConfig) bool { return c.Name == key && editable(&c) }) {
		return nil, fmt.Errorf("%s cannot be changed here: set it in the configuration file and restart the broker", key)
	}
	resource, target, source := "", "all brokers", kmsg.ConfigSourceDynamicDefaultBrokerConfig
	if scope := s.get("scope"); scope == "one" {
		resource, target, source = fmt.Sprint(broker), fmt.Sprint("broker ", broker), kmsg.ConfigSourceDynamicBrokerConfig
	} else if scope != "all" {
		return nil, fmt.Errorf("unknown scope %q: use all or one", scope)
	}
	c, err := parseSettingChange(s, source, configs)
	if err != nil {
		return nil, err
	}
	p := &plan{
		Does:    fmt.Sprintf("%s will be set to %s for %s.", key, shownValue(key, c.value), target),
		Done:    fmt.Sprintf("%s was set to %s for %s.", key, shownValue(key, c.value), target),
		Command: command{line: shell.Barnabas("config set broker", cmp.Or(resource, "all"), key+"="+c.value)},
		Button:  "Apply",
		Next:    pageLink{"Back to the broker", toBroker(s).Path},
	}
	if c.value == "" {
		override := fmt.Sprintf("The override of %s for %s", key, target)
		p.Does, p.Done = override+" will be removed.", override+" was removed."
		p.Command.line = shell.Barnabas("config unset broker", cmp.Or(resource, "all"), key)
	}
	c.addTo(p)
	return p.withDryRun(alterConfig(v, broker, kmsg.ConfigResourceTypeBroker, resource, key, c.value)), nil
}
