package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file is the part of Verify that compares settings, ACLs, quotas and users. want has the values from
// Kafka's znodes and from the properties that it ran with, and served those that barnabas describes now.

// initialSetting returns a dynamic setting with which barnabas started, or "".
func (v *verification) initialSetting(typ, entity, name string) string {
	if config, ok := v.initial.Config(typ, entity); ok {
		for _, kv := range config.Entries {
			if kv.Name == name {
				return kv.Value
			}
		}
	}
	return ""
}

// compareTopicSettings compares all overrides, and the effective retention.
func (v *verification) compareTopicSettings(ctx context.Context) {
	for topic, served := range v.served.TopicSettings(ctx, v.report, v.topics) {
		want := v.kafka.Retention(topic, v.record.Node, v.ranWith)
		maps.Copy(want, v.kafka.Configs["topics/"+topic])
		// barnabas describes every setting. An inherited one is compared only if want has it, as it has retention.
		maps.DeleteFunc(served.Values, func(name, _ string) bool {
			_, wanted := want[name]
			return served.Inherited[name] && !wanted
		})
		// barnabas describes a scaled retention.bytes. This restores the value that the operator knows.
		served.Unscale()
		size := setting.RetentionBytes.Name
		limit := settingNumber(want[size])
		raised := v.initialSetting("topics", topic, size)
		wasRaised := limit >= 0 && settingNumber(raised) > limit // by a version up to 0.10.0
		if wasRaised && served.Values[size] == raised {
			v.report.Note("the adoption raised %s of %s from %d to %s for the new message format",
				size, topic, limit, raised)
			want[size] = raised
		}
		v.skipIgnored("topics", topic, want, served.Values)
		v.report.Settings(topic, want, served.Values)
	}
}

// skipIgnored takes the settings out of a comparison that were adopted but are not in force, and so
// are not described.
func (v *verification) skipIgnored(typ, name string, want, served map[string]string) {
	in := kafkameta.SourceOf(typ, name)
	for key, value := range want {
		wasAdopted := value != "" && v.initialSetting(typ, name, key) == value
		if served[key] != value && wasAdopted && setting.Ignored(in, key, value) {
			v.report.Note("%s of %s/%s is not in force: %s", key, typ, name, setting.WhyNotInForce(in, key, value))
			delete(want, key)
			delete(served, key)
		}
	}
}

func (v *verification) compareACLs(ctx context.Context) {
	switch served, err := v.served.Metadata().ACLs(ctx); {
	case errors.Is(err, kerr.SecurityDisabled):
		if len(v.kafka.ACLs) > 0 && v.ranWith["authorizer.class.name"] == "" {
			v.report.Note("ZooKeeper had ACLs, which are neither enforced nor compared because the adopted settings have no authorizer")
		} else {
			v.report.ACLs(v.kafka.ACLs, nil)
		}
	case err != nil:
		v.report.Unreadable("ACLs", asSuperUser(cmp.Or(errors.Unwrap(err), err)))
	default:
		v.report.ACLs(v.kafka.ACLs, served)
	}
}

func asSuperUser(err error) error {
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return fmt.Errorf("%w Pass a super user's client properties with --command-config", err)
	}
	return err
}

// compareOtherSettings compares dynamic broker settings, quotas and SCRAM users.
func (v *verification) compareOtherSettings(ctx context.Context) {
	broker := v.served.Broker(int32(v.record.Node))
	if err := v.compareBrokerSettings(ctx, broker); err != nil {
		v.report.Unreadable("broker settings", asSuperUser(err))
	}
	want, served := entitySettings{}, entitySettings{}
	if err := cmp.Or(served.readQuotas(ctx, broker), served.readUsers(ctx, broker)); err != nil {
		v.report.Unreadable("quotas and users", asSuperUser(err))
		return
	}
	for path, values := range v.kafka.Configs {
		if strings.HasPrefix(path, "topics/") || strings.HasPrefix(path, "brokers/") {
			continue
		}
		entity, _ := url.PathUnescape(path) // Kafka before 1.0 does not escape client IDs
		for name, value := range values {
			if strings.HasPrefix(name, "SCRAM-") { // no API reveals more of a credential
				_, value, _ = strings.Cut(value, "iterations=")
				value, _, _ = strings.Cut(value, ",")
				name += " iterations"
			}
			want.set(cmp.Or(entity, path), name, value)
		}
	}
	entities := maps.Clone(want)
	maps.Copy(entities, served)
	for entity := range entities {
		v.report.Settings(entity, want[entity], served[entity])
	}
}

func (v *verification) compareBrokerSettings(ctx context.Context, broker kmsg.Requestor) error {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range []string{"", fmt.Sprint(v.record.Node)} {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeBroker,
			ResourceName: name,
		})
	}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			return err
		}
		if r.ResourceName != "" {
			v.compareTakeover(r.Configs)
		}
		name := cmp.Or(r.ResourceName, state.AllBrokers)
		want := maps.Clone(v.kafka.Configs["brokers/"+name])
		served := map[string]string{}
		for _, c := range r.Configs {
			if c.Value != nil && (r.ResourceName == "" || c.Source == kmsg.ConfigSourceDynamicBrokerConfig) {
				served[c.Name] = *c.Value
			}
		}
		// The adoption sets this to keep the retention rule of an old release.
		key := setting.MessageFormatVersion.Broker
		if want[key] == "" && served[key] == v.initialSetting("brokers", name, key) {
			delete(served, key)
		}
		v.skipIgnored("brokers", name, want, served)
		v.report.Settings("brokers/"+name, want, served)
	}
	return nil
}

// entitySettings holds settings by their unescaped path below /config, such as users/alice.
type entitySettings map[string]map[string]string

func (e entitySettings) set(entity, name, value string) {
	if e[entity] == nil {
		e[entity] = map[string]string{}
	}
	e[entity][name] = value
}

func (e entitySettings) readQuotas(ctx context.Context, broker kmsg.Requestor) error {
	resp, err := kmsg.NewPtrDescribeClientQuotasRequest().RequestWith(ctx, broker)
	if err != nil {
		return err
	}
	for _, entry := range resp.Entries {
		var path []string
		for _, part := range entry.Entity {
			path = append(path, strings.TrimSuffix(part.Type, "-id")+"s/"+*cmp.Or(part.Name, new("<default>")))
		}
		slices.Sort(path)
		slices.Reverse(path) // users before clients
		for _, quota := range entry.Values {
			e.set(strings.Join(path, "/"), quota.Key, strconv.FormatFloat(quota.Value, 'f', -1, 64))
		}
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

func (e entitySettings) readUsers(ctx context.Context, broker kmsg.Requestor) error {
	resp, err := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(ctx, broker)
	if err != nil {
		return err
	}
	for _, user := range resp.Results {
		for _, c := range user.CredentialInfos { // the mechanisms are 1 and 2
			e.set("users/"+user.User, fmt.Sprintf("SCRAM-SHA-%d iterations", 256*int(c.Mechanism)), fmt.Sprint(c.Iterations))
		}
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}
