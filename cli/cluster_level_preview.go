package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// previewLevel implements `cluster level --dry-run`. It only reads the status: an older node would
// ignore a dry-run parameter and raise the level.
func previewLevel(ctx context.Context, out *output.Printer, admin *connect.AdminPort, requested uint32) error {
	var status struct {
		Level   uint32
		Brokers []struct {
			ID       int32
			Live     bool
			Waiting  bool // for a higher level
			MaxLevel uint32
		}
	}
	if err := admin.Get(ctx, "cluster level", "/v1/status", &status); err != nil {
		return err
	}
	var supported uint32 // by all live and waiting nodes
	tooLowToServe := requested != 0 && requested < state.MinServedLevel
	for _, b := range status.Brokers {
		switch {
		case !b.Live && !b.Waiting:
		case b.Waiting && tooLowToServe:
			return fmt.Errorf("cluster level: broker %d serves clients only from feature level %d on: choose that or a higher one",
				b.ID, state.MinServedLevel)
		case b.MaxLevel < requested:
			return fmt.Errorf("cluster level: broker %d supports levels up to %d, not %d: upgrade it first", b.ID, b.MaxLevel, requested)
		case supported == 0 || b.MaxLevel < supported:
			supported = b.MaxLevel
		}
	}
	if supported == 0 {
		return errors.New("cluster level: the node knows of no live broker: see `barnabas cluster health`")
	}
	target := max(cmp.Or(requested, supported), status.Level)
	text := fmt.Sprintf("would leave the cluster at feature level %d\n", status.Level)
	if target > status.Level {
		text = fmt.Sprintf("would raise the feature level from %d to %d, which cannot be undone\n", status.Level, target)
	}
	needUpgrade := []int32{}
	for _, b := range status.Brokers {
		if b.MaxLevel < target {
			needUpgrade = append(needUpgrade, b.ID)
			text += fmt.Sprintf("offline broker %d supports levels up to %d, and must be upgraded before it can rejoin\n",
				b.ID, b.MaxLevel)
		}
	}
	sides := adminapi.LevelPreview{SeparatedGroups: []string{}, MixedGroups: []string{}}
	if status.Level < state.SecuredSidesLevel && target >= state.SecuredSidesLevel {
		if err := admin.Get(ctx, "cluster level", "/v1/cluster/level", &sides); err != nil {
			return err
		}
	}
	result := map[string]any{"level": status.Level, "target": target, "needUpgrade": needUpgrade,
		"separatesSides": sides.SeparatesSides, "separatedGroups": sides.SeparatedGroups, "mixedGroups": sides.MixedGroups}
	return out.Result(result, "%s", text+describeSidesPreview(sides))
}

func describeSidesPreview(sides adminapi.LevelPreview) string {
	if !sides.SeparatesSides {
		return ""
	}
	var text strings.Builder
	text.WriteString("would make separate sides the default, because Kafka clients must authenticate: " +
		"as on Kafka, ZooKeeper clients would not see the offsets that are committed to Kafka\n")
	for _, group := range sides.SeparatedGroups {
		fmt.Fprintf(&text, "would separate the sides of group %s\n", output.Escape(group))
	}
	for _, group := range sides.MixedGroups {
		fmt.Fprintf(&text, "would keep the shared sides of group %s, which has running members of both kinds\n", output.Escape(group))
	}
	if len(sides.SeparatedGroups) > 0 {
		fmt.Fprintf(&text, "to keep the shared sides of another group, first run %s\n",
			shell.Barnabas("config set group", "GROUP", setting.LegacySides.Name+"="+setting.SidesShared).Code())
	}
	text.WriteString("where every Kafka listener authenticates, anonymous ZooKeeper clients could no longer write in groups with shared sides\n")
	return text.String()
}
