package kafkameta

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// One host plans the znodes for all brokers, whose configuration files may differ. This file supplies the keys of
// each broker that decide whether a plan is safe for it.

// ReviewedProperties returns the part of a broker's configuration that RollbackInput.Files needs. It has no secret.
func ReviewedProperties(properties map[string]string) map[string]string {
	keys := []string{authorizerKey, allowEveryoneKey, superUsersKey}
	for _, c := range comparisons {
		for _, d := range []*setting.Definition{c.subject, c.bound} {
			keys = append(keys, allBrokers.keyOf(d))
			for _, synonym := range d.File.Coarser {
				keys = append(keys, synonym.Name)
			}
		}
	}
	reviewed := map[string]string{}
	for _, key := range keys {
		if value, isSet := properties[key]; isSet {
			reviewed[key] = value
		}
	}
	return reviewed
}

// fileOf returns at least the ReviewedProperties of a broker.
func (p *planner) fileOf(b id.BrokerID) map[string]string {
	if file, isKnown := p.Files[b]; isKnown {
		return file
	}
	return p.Properties
}

// distinctFiles returns the ReviewedProperties of all brokers, without repetitions.
func (p *planner) distinctFiles() []map[string]string {
	files := []map[string]string{ReviewedProperties(p.Properties)}
	for _, file := range p.Files {
		if !slices.ContainsFunc(files, func(other map[string]string) bool { return maps.Equal(file, other) }) {
			files = append(files, file)
		}
	}
	return files
}
