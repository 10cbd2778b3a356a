package kafkameta

import (
	"cmp"

	"github.com/barnabas-mq/barnabas/transfer/kafkadefaults"
)

// Default is a broker setting that keeps the source's behaviour.
type Default struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Reason string `json:"reason"`
}

const unlimited = kafkadefaults.Unlimited

// defaultOf returns a difference as the reports show it.
func defaultOf(d kafkadefaults.Difference) Default {
	return Default{Key: d.Key, Value: d.Value, Reason: d.Reason}
}

// KeptDefaults returns the settings that make barnabas behave like a release where the properties
// leave them unset.
func KeptDefaults(r Release, properties map[string]string) (kept []Default) {
	for _, d := range kafkadefaults.All {
		_, set := properties[d.Key]
		// A difference applies to the releases from d.From up to, but not including, d.Before.
		tooOld := r.Before(Release(d.From))
		tooNew := d.Before != "" && !r.Before(Release(d.Before))
		if set || tooOld || tooNew {
			continue
		}
		if d.Inherits != "" {
			d.Value = cmp.Or(properties[d.Inherits], d.Value)
		}
		kept = append(kept, defaultOf(d))
	}
	return kept
}
