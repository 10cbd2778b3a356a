package kafkarelease

import "github.com/barnabas-mq/barnabas/internal/setting"

// TopicKeys has the first release that knows each topic setting.
var TopicKeys = func() map[string]Release {
	since := map[string]Release{}
	for _, def := range setting.Topics() {
		if def.Since != "" {
			since[def.Name] = Release(def.Since)
		}
	}
	return since
}()
