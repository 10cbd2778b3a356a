package pages

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var brokerPage = page{"GET /brokers/{broker}", "broker", limitConcurrency(showBroker)}

type brokerConfig = kmsg.DescribeConfigsResponseResourceConfig

type brokerBody struct {
	ID       id.BrokerID
	Settings *list[brokerConfig]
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
	slices.SortStableFunc(configs, func(x, y brokerConfig) int { return cmp.Compare(x.Source, y.Source) })
	columns := append([]column[brokerConfig]{
		{name: "Setting", render: func(c *brokerConfig) cell { return text(c.Name).and(orEmpty(c.Documentation)) }},
		{name: "Value", class: "setting", render: func(c *brokerConfig) cell {
			if c.IsSensitive {
				return textOr("", "hidden")
			}
			return textOr(orEmpty(c.Value), "not set")
		}},
		{name: "Source", class: "n wide", render: func(c *brokerConfig) cell { return text(configSources[c.Source]) }},
	}, actionColumn(v, func(c *brokerConfig) cell {
		if !editable(c) {
			return nil
		}
		return cell{actionLink("Change", setBroker, c.Name, "broker", fmt.Sprint(broker), "setting", c.Name)}
	})...)
	searched := func(c *brokerConfig) string { return c.Name + " " + configSources[c.Source] }
	return fmt.Sprint("Broker ", broker), &brokerBody{broker, newList(v, "", "Settings", configs, searched, columns)}, nil
}

// editable excludes secrets, because a change is previewed and logged with its value.
func editable(c *brokerConfig) bool { return !c.ReadOnly && !c.IsSensitive }

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// brokerConfigs requests the settings from the broker itself, since no other knows its static ones.
func brokerConfigs(v *visit, name string) (id.BrokerID, []brokerConfig, error) {
	if need := acl.OnCluster(acl.DescribeConfigs); !v.May(v.view, need) {
		return 0, nil, forbidden(v, need)
	}
	n, err := strconv.ParseInt(name, 10, 32)
	b, ok := v.view.Broker(id.BrokerID(n))
	if err != nil || !ok || b.Liveness == state.Unregistered || b.ControllerOnly {
		return 0, nil, &pageError{http.StatusNotFound, "Unknown broker " + name, "The cluster page lists the registered brokers."}
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.SetVersion(4)
	req.IncludeDocumentation = true
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(n)}}
	resp, err := ask[*kmsg.DescribeConfigsResponse](v, b.ID, req)
	if err != nil {
		return 0, nil, err
	}
	if len(resp.Resources) != 1 {
		return 0, nil, fmt.Errorf("broker %d returned no settings", b.ID)
	}
	r := resp.Resources[0]
	return b.ID, r.Configs, changeError(r.ErrorCode, r.ErrorMessage)
}
