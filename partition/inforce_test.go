package partition

import (
	"fmt"
	"math"
	"strconv"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting/settingtest"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// inForce reads each topic setting back from what replicas and the metadata act on.
func inForce(v *state.View, c *replica.TopicConfig) map[*setting.Definition]any {
	millis := func(d time.Duration) int64 {
		if d == math.MaxInt64 {
			return math.MaxInt64
		}
		return d.Milliseconds()
	}
	codec := "producer"
	if c.Compression.Enforced {
		codec = map[record.Codec]string{record.None: "uncompressed", record.Gzip: "gzip", record.Snappy: "snappy", record.LZ4: "lz4", record.Zstd: "zstd"}[c.Compression.Codec]
	}
	return map[*setting.Definition]any{
		setting.BackupEnable:         !v.ExcludedFromBackup("t"),
		setting.CleanupPolicy:        map[[2]bool]string{{true, false}: "compact", {false, true}: "delete", {true, true}: "compact,delete"}[[2]bool{c.Compacts, c.Deletes}],
		setting.CompressionGzipLevel: c.Compression.Level, setting.CompressionLZ4Level: c.Compression.Level, setting.CompressionZstdLevel: c.Compression.Level,
		setting.CompressionType: codec, setting.DeleteRetentionMs: c.DeletesKeptMs, setting.FileDeleteDelayMs: millis(c.DeleteDelay),
		setting.FlushMessages: c.FlushMessages, setting.FlushMs: millis(c.FlushAfter),
		setting.FollowerReplicationThrottledReplicas: c.ThrottledIn, setting.LeaderReplicationThrottledReplicas: c.ThrottledOut,
		setting.IndexIntervalBytes: c.Log.IndexIntervalBytes, setting.LocalRetentionBytes: c.LocalRetentionBytes, setting.LocalRetentionMs: c.LocalRetentionMs,
		setting.MaxCompactionLagMs: c.MaxLagMs, setting.MaxDecompressedMessageBytes: c.MaxRecordBytes, setting.MaxMessageBytes: c.MaxMessageBytes,
		setting.MessageDownconversionEnable: c.MinFetchVersion == 0, setting.MessageFormatVersion: map[bool]string{true: "0.8.2", false: "3.0-IV1"}[c.AgesByFile],
		setting.MessageTimestampAfterMaxMs: c.After, setting.MessageTimestampBeforeMaxMs: c.Before, setting.MessageTimestampDifferenceMaxMs: c.After,
		setting.MessageTimestampType:   map[record.TimestampType]string{record.CreateTime: "CreateTime", record.LogAppendTime: "LogAppendTime"}[c.TimestampType],
		setting.MinCleanableDirtyRatio: c.DirtyRatio, setting.MinCompactionLagMs: c.MinLagMs, setting.MinInSyncReplicas: c.MinISR,
		setting.RemoteLogCopyDisable: v.TierCopyDisabled("t"), setting.RemoteStorageEnable: v.Tiered("t"),
		setting.RetentionBytes: c.RetentionBytes, setting.RetentionMs: c.RetentionMs, setting.SegmentBytes: c.Log.SegmentBytes,
		setting.SegmentIndexBytes: c.Log.IndexBytes, setting.SegmentJitterMs: c.Log.JitterMs, setting.SegmentMs: c.Log.SegmentMs,
		setting.UncleanLeaderElectionEnable: c.Unclean,
	}
}

// meanings has the values that stand for another.
var meanings = map[string]any{
	"index.interval.bytes=0": 1, "segment.jitter.ms=0": 60_000, "local.retention.bytes=-2": -1, "local.retention.ms=-2": 604_800_000,
	"message.timestamp.after.max.ms=0": record.NoTolerance, "message.timestamp.before.max.ms=0": record.NoTolerance, "message.timestamp.difference.max.ms=0": record.NoTolerance,
}

// The extremes of each topic setting are in force at each level. TestSettingsAreDescribedAsSet in
// package kafka checks that DescribeConfigs reports the same values.
func TestTopicSettingsAreInForceAsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		running := c.leader("t", 0).m
		store := func(typ, name string, entries ...*statepb.ConfigEntry) {
			c.do(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: typ, Name: name, ZnodeVersion: -1, Replace: true, Entries: entries}}})
		}
		codecs := map[*setting.Definition]string{setting.CompressionGzipLevel: "gzip", setting.CompressionLZ4Level: "lz4", setting.CompressionZstdLevel: "zstd"}
		for _, def := range setting.Topics() {
			if !def.HasEffect() || def == setting.RemoteLogDeleteOnDisable { // it only permits a change of another setting
				continue
			}
			for _, value := range settingtest.Extremes(def) {
				for _, level := range []string{"file", state.AllBrokers, "1", "topic"} {
					file := map[string]string{setting.RetentionMs.Broker: setting.RetentionMs.Default}
					if codec, ok := codecs[def]; ok {
						file[setting.CompressionType.Broker] = codec
					}
					switch {
					case level == "topic":
						store("topics", "t", &statepb.ConfigEntry{Name: def.Name, Value: value})
					case def.Broker == "":
						continue
					case level != "file":
						store("brokers", level, &statepb.ConfigEntry{Name: def.Broker, Value: value})
					case def == setting.MessageTimestampDifferenceMaxMs: // the parser copies it to both limits
						continue
					default:
						file[def.Broker] = value
					}
					m := &Manager{cfg: Config{BrokerDefaults: file}.withDefaults(), env: running.env}
					got, listed := inForce(c.view(), m.configOf(c.view(), "t", id.TopicID{}))[def]
					want, stands := meanings[def.Name+"="+value]
					if !stands {
						want = value
					}
					if !listed || fmt.Sprint(got) != fmt.Sprint(want) {
						t.Errorf("%s=%s at level %s: %v is in force", def.Name, value, level, got)
					}
					store("topics", "t")
					store("brokers", "1")
					store("brokers", state.AllBrokers)
				}
			}
		}
	})
}

// Components read numeric broker settings through BrokerSettings.Number. An invalid value for one
// broker does not hide the cluster-wide one.
func TestBrokerSettingsAreInForceAsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		m := c.brokers[1].m
		store := func(name, key, value string) {
			c.do(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: "brokers", Name: name, ZnodeVersion: -1, Replace: true,
				Entries: []*statepb.ConfigEntry{{Name: key, Value: value}}}}})
			synctest.Wait()
		}
		for _, def := range setting.Brokers() {
			if numeric := def.Type == setting.Int || def.Type == setting.Long || def.Type == setting.Double; !numeric || !def.HasEffect() {
				continue
			}
			for _, value := range settingtest.Extremes(def) {
				want, _ := strconv.ParseFloat(value, 64)
				for _, own := range []string{"-7", value} {
					store(state.AllBrokers, def.Name, value)
					store("1", def.Name, own)
					if got := m.env.Settings().Number(def.Name, -1); got != want {
						t.Errorf("%s=%s, and %s for the broker: %v is in force", def.Name, value, own, got)
					}
					if cleaner := m.cleaner(); cleaner.Threads < 1 || cleaner.Every <= 0 || cleaner.MemoryBytes < 1 {
						t.Errorf("%s=%s: %+v", def.Name, value, cleaner)
					}
				}
			}
		}
	})
}

func TestDownconversionCanBeDisabled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		mustProduce(t, b, "t", 0, "x")
		for format, oldest := range map[string]int16{"0.9.0": 0, "0.10.2-IV0": 2, "2.8-IV1": 4} {
			c.setConfig("t", "message.downconversion.enable", "false", "message.format.version", format)
			synctest.Wait()
			for version := range int16(5) {
				res := b.m.Fetch(t.Context(), &FetchRequest{Version: version, Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
				if served := res.Err == nil && len(res.Records) > 0; served != (version >= oldest) || !served && Code(res.Err) != 35 {
					t.Errorf("format %s, Fetch v%d: %v", format, version, res.Err)
				}
			}
		}
	})
}

func TestFullIndexRollsTheSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		c.setConfig("t", "segment.index.bytes", "24", "index.interval.bytes", "0")
		synctest.Wait()
		for range 12 {
			mustProduce(t, b, "t", 0, "x")
		}
		segments, err := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.Segments()
		if err != nil || len(segments) != 3 { // a segment's first batch needs no entry
			t.Errorf("%+v, %v", segments, err)
		}
	})
}
