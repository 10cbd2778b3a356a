package config

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// derivedSpecs returns the keys of the settings that internal/cluster/setting defines.
func derivedSpecs() (out []spec) {
	inFile := setting.InFile()
	for _, key := range slices.Sorted(maps.Keys(inFile)) {
		out = append(out, specsOf(key, inFile[key])...)
	}
	return out
}

// specsOf returns the spec of a setting's key, followed by those of its synonyms in coarser units.
func specsOf(key string, d *setting.Definition) []spec {
	valid := cmp.Or(d.File.Valid, &d.Valid)
	first := spec{
		name: key, kind: kindOf(key, cmp.Or(d.File.Type, d.Type)),
		min: valid.Min, max: valid.Max, clamp: d.File.Clamp, lenient: d.File.Lenient,
		help: cmp.Or(d.File.Help, d.Help), kafka: d.File.Kafka,
	}
	if first.kind == kText {
		first.oneOf = valid.Words
	}
	out := []spec{first}
	for _, synonym := range d.File.Coarser {
		s := first
		s.name, s.help = synonym.Name, synonym.Help
		s.kind, s.max = kindOf(s.name, setting.Int), maxInt32
		out = append(out, s)
	}
	// As in Kafka, only the key with the lowest precedence has a default.
	switch last := &out[len(out)-1]; {
	case d.File.NoDefault:
	case len(d.File.Coarser) > 0:
		last.def = strconv.FormatInt(d.DefaultInt()/units[last.kind].Milliseconds(), 10)
	default:
		last.def = cmp.Or(d.File.Formula, d.Default)
	}
	return out
}

// kindOf returns the syntax of a key. An integer whose key ends in a unit of time is a duration.
func kindOf(key string, typ setting.Type) kind {
	switch {
	case typ == setting.Boolean:
		return kBool
	case typ == setting.String:
		return kText
	case typ == setting.List:
		return kList
	case typ == setting.Double:
		return kNumber
	case strings.HasSuffix(key, ".ms"):
		return kMillis
	case strings.HasSuffix(key, ".minutes"):
		return kMinutes
	case strings.HasSuffix(key, ".hours"):
		return kHours
	}
	return kInt
}
