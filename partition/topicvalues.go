package partition

import (
	"log/slog"

	"github.com/barnabas-mq/barnabas/internal/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// topicValues looks up one topic's settings. An invalid number is logged and ignored.
type topicValues struct {
	topic   string
	dynamic state.TopicSettings
	static  map[string]string // Config.BrokerDefaults
	log     *slog.Logger
}

// text returns a setting's dynamic value, or else the one in the broker's configuration file.
func (t *topicValues) text(def *setting.Definition) (string, bool) {
	if text, ok := t.dynamic.Get(def.Name); ok {
		return text, true
	}
	text, ok := t.static[def.Broker]
	return text, ok
}

// number returns the effective value of an integer setting that has no field in Config.
func (t *topicValues) number(def *setting.Definition) int64 {
	value := def.DefaultInt()
	t.ifSet(def, func(n int64) { value = n })
	return value
}

// ifSet calls use with an integer setting's dynamic or static value, if it has one.
func (t *topicValues) ifSet(def *setting.Definition, use func(int64)) {
	if text, ok := t.text(def); ok {
		t.parse(def, text, use)
	}
}

// ifDynamic is ifSet for a setting whose static value is a field of Config.
func (t *topicValues) ifDynamic(def *setting.Definition, use func(int64)) {
	if text, ok := t.dynamic.Get(def.Name); ok {
		t.parse(def, text, use)
	}
}

func (t *topicValues) parse(def *setting.Definition, text string, use func(int64)) {
	n, ok := def.ParseStored(text)
	if !ok {
		t.log.Warn("ignoring invalid topic configuration value", slog.String("topic", t.topic), slog.String("key", def.Name), slog.String("value", text))
		return
	}
	use(n)
}
