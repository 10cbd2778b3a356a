package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file implements `migrate check`. An inspection (source.go) has the cluster as read from ZooKeeper, and the
// plan for the node that will replace this host's servers. The check adds the settings, the disk space and the
// downtime. Each problem becomes one of the report's Findings, with a remedy: block prevents the migration, and warn
// does not. Prepare imports the logs while Kafka serves, and Adopt the rest after it has stopped.

// Assumptions behind the downtime estimate. They are several times slower than bench/migrate
// measures on an SSD.
const (
	startupTime          = 5 * time.Second
	timePerReplica       = 10 * time.Millisecond
	importBytesPerSecond = 100e6
)

// checker fills in a CheckReport from an inspection and from this host's logs. It writes nothing.
type checker struct {
	invocation
	configuration
	ZooKeeper       zkclient.Servers
	LinkOldSegments bool
}

func (h *Host) newChecker() *checker {
	return &checker{
		invocation:      h.invocation(),
		configuration:   h.configuration(),
		ZooKeeper:       h.ZooKeeper,
		LinkOldSegments: h.LinkOldSegments,
	}
}

// Check reports what a migration of this host needs. It writes nothing.
func (h *Host) Check(ctx context.Context) (*CheckReport, error) {
	return h.CheckFor(ctx, SwitchOptions{})
}

// CheckFor is Check for a switch with these options.
func (h *Host) CheckFor(ctx context.Context, o SwitchOptions) (*CheckReport, error) {
	began := time.Now()
	defer reportWhile(h.Waiting, "reading ZooKeeper, the internal topics and the segment headers")()
	in, err := h.inspect(ctx)
	if err != nil {
		return nil, err
	}
	ch := h.newChecker()
	r := ch.check(ctx, in, time.Since(began))
	h.newNodeStartup().checkUnit(unitDirs, &r.Findings, r.Findings.warn)
	canSwitch := h.checkSwitch(ctx, in, o, &r.Findings)
	r.Steps = ch.remainingSteps(ctx, in.plan, canSwitch)
	return r, ctx.Err()
}

// check reports on the data and the settings. inspectionTime counts as downtime, because Adopt inspects again.
func (ch *checker) check(ctx context.Context, in *inspection, inspectionTime time.Duration) *CheckReport {
	p := in.plan
	r := &CheckReport{
		Node:          p.Node,
		ClusterID:     p.ClusterID,
		Release:       p.Release,
		Evidence:      p.Evidence,
		Brokers:       p.Peers,
		Counts:        in.cluster.Counts(),
		Findings:      append(Findings{}, in.findings...),
		zooKeeperOnly: ch.ZooKeeperOnly,
	}
	r.Findings.requireBrokers(in)
	if !ch.ZooKeeperOnly {
		ch.readSettings(r)
		r.keepSessionTimeout(ch.Properties, p)
		r.Findings.warnOfMislabelledRequests(p.Release)
		r.Findings.warnOfOffsetsTopicReaders(p.Release)
		r.Findings.warnOfTLSChanges(ch.Config, p.Release)
		ch.readCoordinators(ctx, in, r)
	}
	r.OtherApplications = ch.checkApplications(ctx, in, &r.Findings)
	r.keepExistsACL(ch.Properties, p)
	pendingBytes := ch.checkLogs(ctx, in, r)
	r.Takeover = ch.takeoverReport(p)
	ch.warnOfPredictablePasswords(p, &r.Findings)
	ch.checkMonitoring(in, &r.Findings)
	r.Pause = ch.forecastPause(in, &r.Findings)

	downtime := startupTime + inspectionTime + time.Duration(len(in.assigned()))*timePerReplica
	r.DowntimeSeconds = int(downtime.Seconds())
	r.DowntimeNowSeconds = r.DowntimeSeconds + int(pendingBytes/importBytesPerSecond)
	return r
}

// checkLogs reports on disk space and retention, and returns the number of bytes that remain to be imported.
func (ch *checker) checkLogs(ctx context.Context, in *inspection, r *CheckReport) (pendingBytes int64) {
	dirs := ch.dirsOf(in.plan)
	var surveys []kafkalog.DirSurvey
	for _, d := range dirs {
		survey, err := kafkalog.Survey(ctx, d, in.includes())
		if err != nil {
			r.Findings.block("", "%v", err)
			continue
		}
		surveys = append(surveys, survey)
	}
	budget := newSpaceBudget(kafkalog.WhileServing)
	// Sealed segments in old formats are linked if the operator has chosen that, or if their copies do not fit.
	// The forecasts then cover the free space until Finish, and the space of a broker that fetches every record
	// again.
	r.LinksOldSegments = budget.planLinks(surveys, ch.mustLink(ch.LinkOldSegments))
	pendingBytes = r.addSurveys(surveys, budget)
	r.forecastSpace(growthByDevice(surveys, measureWrites(ctx, r.Dirs), ch.cleanups(in)))
	r.forecastRebuild(surveys, emptyDiskSpace)

	r.warnOfCompaction(surveys, budget, ch.compactedTopics(in))
	if len(surveys) == len(ch.disks) { // otherwise the cause has been reported
		r.Expired = ch.previewRetention(ctx, dirs, in, &r.Findings)
	}
	return pendingBytes
}

func (ch *checker) warnOfPredictablePasswords(p plan, findings *Findings) {
	if p.KeepsSessions && ch.hasZooKeeper(p) && ch.Config.ZooKeeperPredictablePasswords {
		findings.warn("to decline, pass --override zookeeper.predictable.passwords=false to `migrate prepare`",
			"until `migrate finish`, a session's password can be computed from its ID, as in ZooKeeper, "+
				"so that sessions survive a rollback")
	}
}

// warnOfMislabelledRequests names the client that depends on Kafka 0.8 and 0.9 ignoring a request's version.
// Nothing shows whether a cluster has such clients.
func (f *Findings) warnOfMislabelledRequests(source kafkameta.Release) {
	if source.Before("0.10.0") {
		f.warn("if you use it, rebuild it to label its Metadata and Fetch requests v0, and try it against `barnabas dev`",
			"Microsoft's C# client (Kafka.Client) mislabels the version of its requests, which Kafka %s ignores; "+
				"it cannot read the responses of barnabas, or of Kafka 0.10 and later", source)
	}
}

// warnOfOffsetsTopicReaders names the tools that do not know the oldest schemas that package export writes.
func (f *Findings) warnOfOffsetsTopicReaders(source kafkameta.Release) {
	switch {
	case source.Before("0.9"):
		f.warn("consumers are not affected; give such tools the jars of Kafka 0.9 or later, or use `barnabas group describe`",
			"the tools of Kafka 0.8.2 cannot read %s after the switch, and neither can lag monitors that use its classes",
			kafkameta.OffsetsTopic)
	case source.Before("0.10.1"):
		f.warn("consumers are not affected; give such tools the jars of Kafka 0.10.1 or later, or use `barnabas group describe`",
			"the tools of Kafka before 0.10.1 can read the offsets in %s after the switch, but not its group metadata",
			kafkameta.OffsetsTopic)
	}
}

// reportWhile reports an activity of unknown length until stop is called.
func reportWhile(report func(string), activity string) (stop func()) {
	done := make(chan struct{})
	go func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(time.Second):
				report(activity)
			}
		}
	}()
	// The send waits for the goroutine, so that nothing is reported after stop has returned.
	return func() { done <- struct{}{} }
}

// requireBrokers reports brokers that have gone down since an earlier prepare. inspect reports
// those that were never seen.
func (f *Findings) requireBrokers(in *inspection) {
	for _, broker := range slices.Sorted(maps.Keys(in.plan.Peers)) {
		registered := slices.ContainsFunc(in.cluster.Brokers, func(b kafkameta.Broker) bool { return b.ID == broker })
		// If no broker is registered, the whole cluster has been stopped, as a manual migration requires.
		if !registered && len(in.cluster.Brokers) > 0 {
			remedy := fmt.Sprintf("start it, because barnabas waits for every broker; "+
				"if it is permanently lost, pass %s", shell.Option("--without", broker))
			f.block(remedy, "broker %d is not running", broker)
		}
	}
}

func (ch *checker) readSettings(r *CheckReport) {
	r.Authorizer = ch.Config.Authorizer != nil
	r.KeptDefaults = kafkameta.KeptDefaults(r.Release, ch.Properties)
	if ch.ZooKeeperOnly { // see planController
		r.KeptDefaults = slices.DeleteFunc(r.KeptDefaults, func(d kafkameta.Default) bool {
			return d.Key == setting.UncleanLeaderElectionEnable.Broker
		})
	}
	for _, l := range ch.Config.Listeners {
		text := l.Protocol + " on " + l.Address()
		if l.SASL != nil {
			text += fmt.Sprint(" ", l.SASL.Mechanisms)
		}
		r.Listeners = append(r.Listeners, text)
	}
	r.Ignored = map[string]string{}
	for _, note := range ch.Config.Notes {
		r.Ignored[note.Key] = note.Why
	}
}

// readCoordinators decodes the internal topics now, so that a failure does not wait for the downtime.
func (ch *checker) readCoordinators(ctx context.Context, in *inspection, r *CheckReport) {
	coordinator, err := kafkameta.ReadCoordinatorState(ctx, in.cluster, in.plan.Node, ch.logDirs(), in.plan.CorruptSegments...)
	if err != nil {
		r.Findings.block("", "%v", err)
		return
	}
	r.Groups, r.TransactionalIDs = len(coordinator.Groups), len(coordinator.Transactions)
	if result, err := kafkameta.Build(ch.localInput(in, coordinator, nil)); err == nil { // the blockers have been reported
		ch.measureMetadata(r, result.View)
		r.SeparateGroups = result.Separate
	}
	if len(r.SeparateGroups) > 0 {
		r.Findings = append(r.Findings, kafkameta.SeparateSidesFinding(r.SeparateGroups))
	}
}

// measureMetadata predicts the memory that every node will need for the imported metadata.
func (ch *checker) measureMetadata(r *CheckReport, v *state.View) {
	const year = 365 * 24 * time.Hour
	r.MetadataBytes, r.ZnodeBytes = int64(v.ClientBytes()), int64(v.ZnodeBytes())
	for g := range v.Groups {
		if v.GroupIdle(g.Name, year.Milliseconds()) {
			r.IdleGroups++
		}
	}
	warnIfLarge := func(key string, bytes, limit int64) {
		if limit > 0 && bytes > limit/2 {
			r.Findings.warn("raise it with --override, or delete what is unused with `barnabas cluster cleanup` after the switch",
				"the import takes %s of the %s that %s allows", FormatBytes(bytes), FormatBytes(limit), key)
		}
	}
	warnIfLarge(setting.MaxMetadataBytes.Name, r.MetadataBytes, int64(ch.Config.Topics.MaxMetadataBytes))
	warnIfLarge(setting.ZooKeeperMaxBytes.Name, r.ZnodeBytes, int64(ch.Config.ZooKeeperMaxBytes))
}

// addSurveys sums up sizes by topic and directory, and returns the number of bytes that remain to
// be imported.
func (r *CheckReport) addSurveys(surveys []kafkalog.DirSurvey, budget *spaceBudget) (pending int64) {
	var elsewhere []string
	r.Logs = map[string]TopicLogs{}
	for _, s := range surveys {
		pending += s.PendingBytes
		free, _ := budget.available(s.Source)
		r.Dirs = append(r.Dirs, DirSpace{
			Path:              s.Source,
			Bytes:             s.Bytes,
			NeededBytes:       s.NeededBytes,
			FreeBytes:         free,
			LinkingSavesBytes: s.LinkingSaves,
		})
		if err := budget.take(s.Source, s.NeededBytes, s.NeededFiles); err != nil {
			r.Findings.block("", "%v", err)
		}
		for _, replica := range s.Replicas {
			if replica.Elsewhere {
				elsewhere = append(elsewhere, replica.Path)
			}
			t := r.Logs[replica.Topic]
			formats := append(t.Formats, replica.Formats...)
			slices.Sort(formats)
			codecs := append(t.Codecs, replica.Codecs...)
			slices.Sort(codecs)
			r.Logs[replica.Topic] = TopicLogs{
				Replicas: t.Replicas + 1,
				Bytes:    t.Bytes + replica.Bytes,
				Formats:  slices.Compact(formats),
				Codecs:   slices.Compact(codecs),
			}
		}
	}
	if len(elsewhere) > 0 {
		r.Findings.warn("to keep them on their disks, add those to Kafka's log.dirs and move the replicas there first",
			"these replicas are on other file systems, so they are copied into their log directory and will grow there: %s",
			display.Abbreviate(elsewhere))
	}
	return pending
}
