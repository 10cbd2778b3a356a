package kafkameta

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The flags of a rollback that make up its Overrides.
const (
	SetConfigFlag  = "--set-config"
	OmitConfigFlag = "--omit-config"
)

// anyRefused in place of a name selects every entity of the type whose value would block the rollback.
const anyRefused = "*"

// Overrides are the operator's changes to the settings that Kafka gets, by TYPE/NAME/KEY. They need no running
// node, and leave barnabas's metadata as it is.
type Overrides map[string]Override

// Override replaces or omits one value.
type Override struct {
	Value string `json:",omitempty"`
	Omit  bool   `json:",omitempty"`
}

// ParseOverrides reads the values of SetConfigFlag and OmitConfigFlag.
func ParseOverrides(set, omit []string) (Overrides, error) {
	all := Overrides{}
	for i, text := range slices.Concat(set, omit) {
		omits := i >= len(set)
		flag, form := SetConfigFlag, "TYPE/NAME/KEY=VALUE"
		if omits {
			flag, form = OmitConfigFlag, "TYPE/NAME/KEY"
		}
		path, value, hasValue := strings.Cut(text, "=")
		e, key := splitSettingPath(path)
		if e.name == "" || key == "" || hasValue == omits {
			return nil, fmt.Errorf("%s needs %s, not %q", flag, form, text)
		}
		if types := overridableTypes(); !slices.Contains(types, e.typ) {
			return nil, fmt.Errorf("the type in %s must be one of %s, not %q", flag, strings.Join(types, ", "), e.typ)
		}
		if !isZnodeName(e) {
			return nil, fmt.Errorf("%q in %s is not a name of %s: write it as the dry run does, with special characters URL-encoded", e.name, flag, e.typ)
		}
		if err := all.Merge(Overrides{path: {Value: value, Omit: omits}}); err != nil {
			return nil, err
		}
	}
	return all, nil
}

var znodeName = lazyregexp.New(`^(<default>|\*|[\w%.:-]*[\w%:-][\w%.:-]*)$`)

// isZnodeName reports whether an entity's name has the form under which Kafka stores its settings.
func isZnodeName(e entity) bool {
	if e.typ == state.UserClientConfigs && e.name != anyRefused {
		user, client, _ := strings.Cut(e.name, "/")
		return znodeName.MatchString(user) && znodeName.MatchString(client)
	}
	return znodeName.MatchString(e.name)
}

func overridableTypes() []string {
	inKafka4 := func(typ string) bool { return entityTypes[typ] == never }
	return append([]string{"topics"}, slices.DeleteFunc(sortedKeys(entityTypes), inKafka4)...)
}

// splitSettingPath splits TYPE/NAME/KEY. The name of a user's client contains a slash.
func splitSettingPath(path string) (e entity, key string) {
	typ, rest, _ := strings.Cut(path, "/")
	i := strings.LastIndexByte(rest, '/')
	return entity{typ, rest[:max(i, 0)]}, rest[i+1:]
}

func settingPath(e entity, key string) string { return e.typ + "/" + e.name + "/" + key }

// Merge adds other overrides, unless one of them contradicts o.
func (o Overrides) Merge(other Overrides) error {
	for _, path := range sortedKeys(other) {
		if own, named := o[path]; named && own != other[path] {
			return fmt.Errorf("%s and %s name %s more than once, with different values", SetConfigFlag, OmitConfigFlag, path)
		}
	}
	maps.Copy(o, other)
	return nil
}

// applyTo changes the values of an entity. It ignores the overrides for anyRefused.
func (o Overrides) applyTo(e entity, values map[string]string) {
	for path, override := range o {
		switch target, key := splitSettingPath(path); {
		case target != e:
		case override.Omit:
			delete(values, key)
		default:
			values[key] = override.Value
		}
	}
}

// isOverridden reports whether an override names an entity's key.
func (p *planner) isOverridden(e entity, key string) bool {
	_, named := p.Overrides[settingPath(e, key)]
	return named
}

func isBrokerName(name string) bool {
	_, err := strconv.ParseUint(name, 10, 31)
	return err == nil || name == state.AllBrokers
}

// entities returns those that the overrides name.
func (o Overrides) entities() (named []entity) {
	for path := range o {
		if e, _ := splitSettingPath(path); e.name != anyRefused {
			named = append(named, e)
		}
	}
	return named
}

// overrideRemedy says how Kafka gets another value without a running node.
func overrideRemedy(e entity, key, value string) string {
	return fmt.Sprintf("give Kafka another value by adding `%s` to the rollback command on every host",
		shell.Option(SetConfigFlag, settingPath(e, key)+"="+value))
}

// checkOverrides reports the overrides that name nothing, which are probably misspelled.
func (p *planner) checkOverrides() {
	for path, override := range p.Overrides {
		e, key := splitSettingPath(path)
		if e.name == anyRefused {
			continue
		}
		_, isTopic := findTopic(p.Topics, e.name)
		if e.typ == "topics" && !isTopic {
			p.block(SetConfigFlag+" or "+OmitConfigFlag+" names topics that do not return to Kafka", "correct the flag, or leave it out", e.name)
			continue
		}
		if e.typ == "brokers" && !isBrokerName(e.name) {
			p.block(SetConfigFlag+" or "+OmitConfigFlag+" needs a broker ID or "+state.AllBrokers+" in place of these names", "correct the flag", e.name)
		}
		if _, isSet := p.storedValues(e)[key]; override.Omit && !isSet {
			p.warn(OmitConfigFlag+" names settings that have no value", "", path)
		}
	}
}
