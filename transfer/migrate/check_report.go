package migrate

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// CheckReport is the result of Check. The first group of fields covers the cluster, and the others this host.
type CheckReport struct {
	ClusterID string                 `json:"clusterId"`
	Release   kafkameta.Release      `json:"sourceVersion"`
	Evidence  string                 `json:"sourceVersionEvidence"`
	Brokers   map[id.BrokerID]string `json:"brokers"`
	kafkameta.Counts
	OtherApplications *OtherApplications `json:"otherApplications,omitempty"`

	Node             id.BrokerID          `json:"node"`
	Groups           int                  `json:"groups"`
	TransactionalIDs int                  `json:"transactionalIds"`
	Listeners        []string             `json:"listeners,omitempty"`
	Authorizer       bool                 `json:"authorizer"`
	Ignored          map[string]string    `json:"ignoredSettings,omitempty"`
	KeptDefaults     []kafkameta.Default  `json:"keptDefaults,omitempty"`
	Logs             map[string]TopicLogs `json:"logs"`
	Dirs             []DirSpace           `json:"logDirs,omitempty"`
	// LinksOldSegments means that sealed segments in message formats 0 and 1 are linked instead of copied.
	LinksOldSegments bool `json:"linksOldSegments,omitempty"`
	// MetadataBytes and ZnodeBytes count towards max.metadata.bytes and zookeeper.max.bytes. IdleGroups
	// have been unused for a year. All three cover ZooKeeper and what this broker coordinates.
	MetadataBytes int64 `json:"metadataBytes"`
	ZnodeBytes    int64 `json:"znodeBytes"`
	IdleGroups    int   `json:"idleGroups"`
	// SeparateGroups keep their ZooKeeper and Kafka sides separate. Of the groups that use both,
	// it covers those that this broker coordinates.
	SeparateGroups []string `json:"separateGroups,omitempty"`
	// Expired is what the first retention pass deletes, by topic.
	Expired map[string]kafkalog.Expired `json:"expired"`
	// DowntimeSeconds applies right after a prepare, and DowntimeNowSeconds without a further one.
	DowntimeSeconds    int           `json:"downtimeSeconds"`
	DowntimeNowSeconds int           `json:"downtimeNowSeconds"`
	Pause              PauseForecast `json:"pause"`
	Findings           Findings      `json:"findings"`
	Steps              []Step        `json:"steps,omitempty"`

	Takeover TakeoverReport `json:"takeover,omitempty"`

	zooKeeperOnly bool
}

// TopicLogs sums up a topic's replicas on one host.
type TopicLogs struct {
	Replicas int      `json:"replicas"`
	Bytes    int64    `json:"bytes"`
	Formats  []int    `json:"formats,omitempty"`
	Codecs   []string `json:"codecs,omitempty"`
}

// DirSpace is the disk space of a log directory. FreeBytes is -1 if it is unknown.
type DirSpace struct {
	Path        string `json:"path"`
	Bytes       int64  `json:"bytes"`
	NeededBytes int64  `json:"neededBytes"`
	FreeBytes   int64  `json:"freeBytes"`
	// LinkingSavesBytes is how much less links to old-format segments need than copies.
	LinkingSavesBytes int64 `json:"linkingSavesBytes,omitempty"`
	// RebuiltBytes is the space that the directory's replicas need on a broker that fetches them again.
	RebuiltBytes int64 `json:"rebuiltBytes"`
	// WriteBytesPerSecond is Kafka's present rate on the whole file system, and LastsSeconds the time in
	// which that uses the free space that the import leaves. Each is 0 if it is unknown. If retention keeps
	// the use within that space, LevelsOffBytes has its peak, and LastsSeconds is 0. Both allow for
	// CompactionBytes, which compaction may write beside Kafka's files.
	WriteBytesPerSecond int64 `json:"writeBytesPerSecond,omitempty"`
	LastsSeconds        int64 `json:"lastsSeconds,omitempty"`
	LevelsOffBytes      int64 `json:"levelsOffBytes,omitempty"`
	CompactionBytes     int64 `json:"compactionBytes,omitempty"`
}

// Step is an action to complete on all its hosts before the next.
type Step struct {
	Hosts  []string `json:"hosts"`
	Action string   `json:"action"`
}

// Blockers counts the findings that prevent a migration.
func (r *CheckReport) Blockers() int { return r.Findings.Blockers() }

func (r *CheckReport) String() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "cluster\t%s, %s; this is node %d\n", r.ClusterID, display.Count(len(r.Brokers), "broker"), r.Node)
	fmt.Fprintf(w, "version\tKafka %s (from %s)\n", r.Release, r.Evidence)
	fmt.Fprintf(w, "topics\t%d with %s; %d under-replicated, counting internal topics\n",
		r.Topics, display.Count(r.Partitions, "partition"), r.UnderReplicated)
	fmt.Fprintf(w, "ZooKeeper\t%s, %s\n",
		display.Count(r.ZooKeeperGroups, "consumer group"), display.Count(r.OtherZnodes, "other znode"))
	fmt.Fprintf(w, "security\t%s, %s, %s\n",
		display.Count(r.ACLs, "ACL"), display.Count(r.Users, "SCRAM user"), display.Count(r.Quotas, "quota"))
	r.Pause.print(w)
	if !r.zooKeeperOnly {
		r.printBroker(w)
	}
	r.Pause.printIdleGroups(w)
	r.OtherApplications.print(w)
	w.Flush()
	fmt.Fprint(&b, r.Takeover)
	if len(r.Findings) > 0 {
		fmt.Fprint(&b, "\n", r.Findings)
	}
	if r.Blockers() == 0 {
		fmt.Fprintln(&b, "\nNo blockers on this host. Check the others too. Then, each with its own configuration file:")
		for i, step := range r.Steps {
			fmt.Fprintf(&b, "%2d. on %s: %s\n", i+1, strings.Join(step.Hosts, ", "), step.Action)
		}
	}
	return b.String()
}

func (r *CheckReport) printBroker(w io.Writer) {
	if len(r.Listeners) > 0 {
		authorizer := "no authorizer"
		if r.Authorizer {
			authorizer = "with an authorizer"
		}
		fmt.Fprintf(w, "listeners\t%s; %s\n", strings.Join(r.Listeners, ", "), authorizer)
	}
	fmt.Fprintf(w, "coordinates\t%s, %s\n",
		display.Count(r.Groups, "group"), display.Count(r.TransactionalIDs, "transactional id"))
	if len(r.SeparateGroups) > 0 {
		fmt.Fprintf(w, "separate sides\t%s\n", strings.Join(r.SeparateGroups, ", "))
	}
	if r.ZnodeBytes > 0 {
		fmt.Fprintf(w, "memory\t%s of znodes and %s of other metadata, plus what other brokers coordinate; %s unused for a year\n",
			FormatBytes(r.ZnodeBytes), FormatBytes(r.MetadataBytes), display.Count(r.IdleGroups, "group"))
	}
	for _, d := range r.Dirs {
		free := ""
		if d.FreeBytes >= 0 {
			free = ", " + FormatBytes(d.FreeBytes) + " free"
		}
		fmt.Fprintf(w, "disk\t%s: %s of logs, %s more needed%s\n",
			d.Path, FormatBytes(d.Bytes), FormatBytes(d.NeededBytes), free)
		r.printForecast(w, d)
	}
	r.printConversionCost(w)
	if r.Expired != nil {
		fmt.Fprintf(w, "retention\tthe first pass deletes %s\n", describeExpired(r.Expired))
	}
	fmt.Fprintf(w, "downtime\tin a manual switch, about %d s from Kafka's exit after a fresh prepare, %d s without\n",
		r.DowntimeSeconds, r.DowntimeNowSeconds)

	const shown = 15
	topics := slices.SortedFunc(maps.Keys(r.Logs), func(a, b string) int {
		return cmp.Or(cmp.Compare(r.Logs[b].Bytes, r.Logs[a].Bytes), strings.Compare(a, b))
	})
	fmt.Fprintln(w, "\nTOPIC\tREPLICAS HERE\tSIZE\tMESSAGE FORMATS")
	for _, name := range topics[:min(len(topics), shown)] {
		t := r.Logs[name]
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\n",
			name, t.Replicas, FormatBytes(t.Bytes), cmp.Or(strings.Trim(fmt.Sprint(t.Formats), "[]"), "-"))
	}
	if len(topics) > shown {
		fmt.Fprintf(w, "and %d more; -o json lists all\n", len(topics)-shown)
	}
	if len(r.Ignored) > 0 {
		fmt.Fprintln(w, "\nSettings that barnabas ignores or applies differently:")
	}
	for _, key := range slices.Sorted(maps.Keys(r.Ignored)) {
		fmt.Fprintf(w, "  %s\t%s\n", key, r.Ignored[key])
	}
	if len(r.KeptDefaults) > 0 {
		fmt.Fprintln(w, "\nDefaults of this Kafka release that stay in effect:")
	}
	for _, d := range r.KeptDefaults {
		fmt.Fprintf(w, "  %s=%s\n", d.Key, d.Value)
	}
}
