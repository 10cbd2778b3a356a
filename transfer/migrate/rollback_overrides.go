package migrate

import (
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// Each host makes the plan with its own release, and Options.ConfigOverrides can change the format of the logs
// that it exports. Releases up to 0.10.0 would ignore them, so a rollback with overrides needs none of those.

const upgradeForOverrides = "install this release there and repeat the rollback. Its node need not start"

// mergeOverrides returns the overrides of all hosts.
func mergeOverrides(offers map[id.BrokerID]*rollbackOffer) (kafkameta.Overrides, error) {
	all := kafkameta.Overrides{}
	for _, offer := range offers {
		if err := all.Merge(offer.ConfigOverrides); err != nil {
			return nil, fmt.Errorf("%w: pass the same flags on every host", err)
		}
	}
	for _, b := range slices.Sorted(maps.Keys(offers)) {
		if len(all) > 0 && !offers[b].AppliesOverrides {
			return nil, fmt.Errorf("node %d has barnabas 0.10.0 or earlier, which ignores --set-config and --omit-config: %s", b, upgradeForOverrides)
		}
	}
	return all, nil
}

// requireOwnOverrides fails if the coordinator's proposal lacks an override of this host.
func (rb *rollback) requireOwnOverrides(d *rollbackDecision) error {
	for path, own := range rb.ConfigOverrides {
		if decided, ok := d.Input.Overrides[path]; !ok || decided != own {
			return fmt.Errorf("the broker with the lowest ID has ignored the override of %s. If it has barnabas 0.10.0 or earlier, %s",
				path, upgradeForOverrides)
		}
	}
	return nil
}
