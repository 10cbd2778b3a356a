package kafka

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// checkConfigs refuses unknown names and wrong values, all of them at once. Kafka's error code
// depends on the kind of resource.
func checkConfigs(configs map[string]string, find func(string) (*setting.Definition, bool), kind string, code *kerr.Error) *fault {
	var faults []string
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		if err := checkConfig(name, configs[name], find, kind); err != nil {
			faults = append(faults, err.Error())
		}
	}
	if faults != nil {
		return faultOf(code, strings.Join(faults, "; "))
	}
	return nil
}

func checkConfig(name, value string, find func(string) (*setting.Definition, bool), kind string) error {
	def, ok := find(name)
	if !ok {
		return fmt.Errorf("unknown %s config name: %s", kind, name)
	}
	if err := def.Valid.Check(value); err != nil {
		if unit := setting.UnitOf(name); unit != "" {
			err = fmt.Errorf("%w, in %s", err, unit)
		}
		return setting.KafkaMessage(fmt.Sprintf("Invalid value %s for configuration %s: %v", clip(value), name, err))
	}
	return nil
}
