package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Special values of retention.* and local.retention.*.
const (
	retainForever   = -1
	sameAsRetention = -2
)

// effectiveConfig returns the canonical value of a topic setting, including broker defaults.
type effectiveConfig func(def *setting.Definition) string

func (b *broker) effectiveConfig(v *state.View, overrides *state.Config) effectiveConfig {
	return func(def *setting.Definition) string {
		// The first synonym is the value in force. The replica count, 1, affects only min.insync.replicas.
		return def.Canonical(b.topicSynonyms(v, def, overrides, 1)[0].value)
	}
}

func (c effectiveConfig) enabled(def *setting.Definition) bool { return c(def) == "true" }

func (c effectiveConfig) number(def *setting.Definition) int64 {
	n, _ := strconv.ParseInt(c(def), 10, 64) // validated when it was set
	return n
}

// checkTiering validates a change of a topic's overrides against the rules of tiered storage
// (KIP-405, KIP-950) and of the backup. before is nil for a new topic.
func (b *broker) checkTiering(v *state.View, topic string, before, after *state.Config) *fault {
	c := b.effectiveConfig(v, after)
	was, is := b.effectiveConfig(v, before).enabled(setting.RemoteStorageEnable), c.enabled(setting.RemoteStorageEnable)
	var err error
	switch {
	case is && !c.enabled(setting.BackupEnable):
		err = errors.New("a tiered topic cannot be excluded from the backup, whose objects hold its records; remove backup.enable=false or remote.storage.enable=true")
	case is && !was:
		err = b.checkTieringAvailable(v, topic)
	case was && !is && !c.enabled(setting.RemoteLogDeleteOnDisable):
		err = errors.New("disabling remote.storage.enable deletes the records that are only in object storage; " +
			"confirm with remote.log.delete.on.disable=true, or keep them readable with remote.log.copy.disable=true instead")
	}
	if is && err == nil {
		err = c.checkTiered()
	}
	if err != nil {
		return faultOf(kerr.InvalidConfig, err.Error())
	}
	return nil
}

func (b *broker) checkTieringAvailable(v *state.View, topic string) error {
	switch t, exists := v.Topic(topic); {
	case b.deps.CheckTiering == nil:
		return errors.New("remote.storage.enable=true requires object storage; set object.storage.url on every node")
	case state.InternalTopic(topic):
		return fmt.Errorf("%s is an internal topic and cannot be tiered", topic)
	case exists && t.Mirror != "":
		return fmt.Errorf("%s is a target of mirror %s and cannot be tiered; promote it first", topic, t.Mirror)
	}
	return b.deps.CheckTiering()
}

// checkTiered checks the settings of a tiered topic against each other.
func (c effectiveConfig) checkTiered() error {
	if slices.Contains(setting.ListItems(c(setting.CleanupPolicy)), "compact") {
		return errors.New("a compacted topic cannot be tiered; remote.storage.enable=true requires cleanup.policy=delete or an empty list")
	}
	for _, limits := range []struct {
		unit              string
		total, local, lag *setting.Definition
	}{
		{"bytes", setting.RetentionBytes, setting.LocalRetentionBytes, setting.RemoteCopyLagBytes},
		{"ms", setting.RetentionMs, setting.LocalRetentionMs, setting.RemoteCopyLagMs},
	} {
		unit := limits.unit
		total, local, lag := c.number(limits.total), c.number(limits.local), c.number(limits.lag)
		if local == sameAsRetention {
			local = total
		}
		switch {
		case total != retainForever && (local == retainForever || local > total):
			return fmt.Errorf("local.retention.%[1]s (%[2]d) must not retain more than retention.%[1]s (%[3]d)", unit, local, total)
		case local != retainForever && lag > local:
			return fmt.Errorf("remote.copy.lag.%[1]s (%[2]d) must not exceed the effective local.retention.%[1]s (%[3]d)",
				unit, lag, local)
		case local != total && c.enabled(setting.RemoteLogCopyDisable):
			return fmt.Errorf("local retention does not apply with remote.log.copy.disable=true; set local.retention.%[1]s to -2 or to the value of retention.%[1]s",
				unit)
		}
	}
	return nil
}

// configAfter returns a topic's overrides after cmd.
func configAfter(row *state.Config, cmd *statepb.SetConfig) *state.Config {
	all := map[string]string{}
	if !cmd.Replace {
		for _, kv := range row.Entries {
			all[kv.Name] = kv.Value
		}
	}
	for _, e := range cmd.Entries {
		if e.Remove {
			delete(all, e.Name)
		} else {
			all[e.Name] = e.Value
		}
	}
	return configEntries(all)
}
