package drift

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/kafkadefaults"
	"github.com/barnabas-mq/barnabas/internal/setting"
)

// An old node is one whose version lacks the RPCs of service.go. Its settings are reconstructed from a
// forwarded DescribeConfigs request. What that leaves unknown is omitted from its Values, and so is not
// compared.

// surveyOldNode reads the settings of one node of an older version with DescribeConfigs. That node
// authorizes the request, so it is made for this node's super users, and then anonymously.
func (s *Service) surveyOldNode(ctx context.Context, to cluster.Target, broker id.BrokerID) (survey, error) {
	if broker == id.NoBroker {
		return survey{}, errNoMembers
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Version, req.IncludeSynonyms = 1, true
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(broker)}}
	var superUsers []string
	if a := s.Config.Authorizer; a != nil {
		superUsers = a.SuperUsers
	}
	for _, principal := range slices.Concat(superUsers, []string{authorizer.Anonymous}) {
		response, err := s.Forward(ctx, s.Cluster, to, acl.Client{Principal: principal}, req)
		if cluster.CodeOf(err) == cluster.CodeNoMethod {
			return survey{Members: []Member{{ID: broker}}}, nil
		} else if err != nil {
			return survey{}, err
		}
		for _, r := range response.(*kmsg.DescribeConfigsResponse).Resources {
			if r.ErrorCode != kerr.ClusterAuthorizationFailed.Code {
				return surveyOf(broker, r.Configs), kerr.ErrorForCode(r.ErrorCode)
			}
		}
	}
	// The denials show that the node has an authorizer, and none of these super users.
	values := Values{keyAuthorizer: isSet}
	if len(superUsers) > 0 {
		values[keySuperUsers] = "different"
	}
	return survey{Members: []Member{{ID: broker, Values: values}}}, nil
}

// surveyOf interprets a broker's response to DescribeConfigs.
func surveyOf(broker id.BrokerID, configs []kmsg.DescribeConfigsResponseResourceConfig) survey {
	d, dynamic := &description{text: map[string]string{}, hidden: map[string]bool{}}, Values{}
	static := map[string]string{}
	for _, c := range configs {
		given := c.Source != kmsg.ConfigSourceDefaultConfig
		defaultIsFormula := c.Name == keyReplication || c.Name == setting.MinInSyncReplicas.Broker
		switch {
		case !given && c.Name == keySetACL: // unknown: its default depends on the data directory's age
		case !given && defaultIsFormula, c.Value == nil:
			d.add(c.Name, "", given && c.IsSensitive)
		default:
			d.add(c.Name, *c.Value, given && c.IsSensitive)
		}
		for _, synonym := range c.ConfigSynonyms {
			if synonym.Source == kmsg.ConfigSourceStaticBrokerConfig && synonym.Value != nil {
				static[synonym.Name] = *synonym.Value
			}
			if synonym.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig && synonym.Value != nil {
				dynamic[c.Name] = canonical(c.Name, *synonym.Value)
			}
		}
	}
	if _, complete := d.text[keyAllowEveryone]; !complete { // the response omits the security settings
		return survey{Members: []Member{{ID: broker}}}
	}
	delete(d.text, keyPlainUsers) // DescribeConfigs shows neither the users nor the CAs
	delete(d.text, keyTrustStore)
	d.listeners, d.controllerOnly = d.parseListeners(), d.text["process.roles"] == "controller"
	return survey{Members: []Member{{broker, d.controllerOnly, d.values()}}, Dynamic: dynamic, Kept: kafkadefaults.KeptByNode(static)}
}
