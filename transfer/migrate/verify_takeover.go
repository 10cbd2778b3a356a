package migrate

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// This file is the part of Verify that checks the takeover. ranWith has Kafka's settings at the adoption. A
// change, unlike a difference, is something that the operator can have caused since.

// readAdoptedProperties reads Kafka's settings as they were at the adoption, so that the expected
// values do not come from the files that the node reads.
func (v *verification) readAdoptedProperties() error {
	var offer struct{ Properties map[string]string }
	err := readPacked(v.file(offerFile), &offer)
	v.ranWith = lowerKeys(offer.Properties)
	maps.Copy(v.ranWith, v.Overrides)
	return err
}

// compareTakeover checks that the running node has the settings that were taken from Kafka's arguments
// and from ZooKeeper. One that the operator has edited since counts as a change.
func (v *verification) compareTakeover(described []kmsg.DescribeConfigsResponseResourceConfig) {
	j, z := v.record.Takeover.JVM, v.record.ZooKeeperPort
	if j.File == "" {
		v.report.Note("Kafka's arguments are unknown, so its settings were taken from %s", v.File)
	}
	if len(z.LeftOut) > 0 {
		v.report.Note("these settings of ZooKeeper were left out: %s",
			strings.Join(slices.Sorted(maps.Keys(z.LeftOut)), ", "))
	}
	served := map[string]string{}
	for _, c := range described {
		isStatic := c.Source == kmsg.ConfigSourceStaticBrokerConfig || c.Source == kmsg.ConfigSourceDefaultConfig
		if isStatic && !c.IsSensitive {
			served[c.Name] = ""
			if c.Value != nil {
				served[c.Name] = *c.Value
			}
		}
	}
	entity := fmt.Sprint("brokers/", v.record.Node)
	for _, s := range v.Config.Settings {
		takenOver := hasKey(j.Overrides, s.Name) || hasKey(z.Settings, s.Name)
		if !takenOver || slices.Contains(takeover.DirectoryKeys, s.Name) {
			continue
		}
		if v.Properties[s.Name] != v.ranWith[s.Name] {
			v.report.Change(compare.KindSetting, entity+" "+s.Name, "was changed in the configuration")
		} else if s.Given && !s.Sensitive && hasKey(served, s.Name) {
			v.report.Settings(entity, map[string]string{s.Name: s.Value}, map[string]string{s.Name: served[s.Name]})
		}
	}
}
