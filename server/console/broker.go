package console

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var brokerPage = page{"GET /brokers/{broker}", "broker", limitConcurrency(showBroker)}

type describedConfig = kmsg.DescribeConfigsResponseResourceConfig

type brokerBody struct {
	ID       id.BrokerID
	Settings *list[describedConfig]
	Audit    *auditBody
}

var configSources = map[kmsg.ConfigSource]string{
	kmsg.ConfigSourceDynamicBrokerConfig:        "this broker",
	kmsg.ConfigSourceDynamicDefaultBrokerConfig: "all brokers",
	kmsg.ConfigSourceStaticBrokerConfig:         "static",
	kmsg.ConfigSourceDefaultConfig:              "default",
}

// showBroker lists the settings of a broker, overrides first.
func showBroker(v *visit) (string, any, error) {
	broker, configs, err := brokerConfigs(v, v.PathValue("broker"))
	if err != nil {
		return "", nil, err
	}
	slices.SortStableFunc(configs, func(x, y describedConfig) int { return cmp.Compare(x.Source, y.Source) })
	columns := append([]column[describedConfig]{
		{name: "Setting", render: func(c *describedConfig) cell { return text(c.Name).and(orEmpty(c.Documentation)) }},
		{name: "Value", class: "setting", render: func(c *describedConfig) cell {
			if c.IsSensitive {
				return textOr("", "hidden")
			}
			return textOr(orEmpty(c.Value), "not set")
		}},
		{name: "Source", class: "n wide", render: func(c *describedConfig) cell { return text(configSources[c.Source]) }},
	}, actionColumn(v, func(c *describedConfig) cell {
		if !editable(c) {
			return nil
		}
		return cell{actionLink("Change", setBroker, c.Name, "broker", fmt.Sprint(broker), "setting", c.Name)}
	})...)
	searched := func(c *describedConfig) string { return c.Name + " " + configSources[c.Source] }
	return fmt.Sprint("Broker ", broker), &brokerBody{
		ID:       broker,
		Settings: newList(v, "", "Settings", configs, searched, columns),
		Audit:    recentChangesOf(v, state.AuditBroker, fmt.Sprint(broker)),
	}, nil
}

// editable excludes secrets, because a change is previewed and logged with its value.
func editable(c *describedConfig) bool { return !c.ReadOnly && !c.IsSensitive }

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// brokerConfigs requests the settings from the broker itself, since no other knows its static ones.
func brokerConfigs(v *visit, name string) (id.BrokerID, []describedConfig, error) {
	if need := acl.OnCluster(acl.DescribeConfigs); !v.May(v.view, need) {
		return 0, nil, forbidden(v, need)
	}
	n, err := strconv.ParseInt(name, 10, 32)
	b, ok := v.view.Broker(id.BrokerID(n))
	if err != nil || !ok || b.Liveness == state.Unregistered || b.ControllerOnly {
		return 0, nil, &pageError{http.StatusNotFound, "Unknown broker " + name, "The cluster page lists the registered brokers."}
	}
	configs, err := describeConfigs(v, b.ID, kmsg.ConfigResourceTypeBroker, fmt.Sprint(n))
	return b.ID, configs, err
}
