package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/internal/cmdline"
	"github.com/barnabas-mq/barnabas/cli/internal/connect"
	"github.com/barnabas-mq/barnabas/cli/internal/output"
	"github.com/barnabas-mq/barnabas/cli/internal/prompt"
	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/request"
)

func (a *app) groupCommand() *cobra.Command {
	return group("group", "Manage consumer groups",
		a.groupList(), a.groupDescribe(), a.groupExplain(), a.groupReset(), a.groupMove(), a.groupJoinSides(), a.groupDelete())
}

// groupView is a group as list and describe show it.
type groupView struct {
	Name     string       `json:"name"`
	State    string       `json:"state"`
	Type     string       `json:"type"`
	Strategy string       `json:"strategy,omitempty"`
	Members  []memberView `json:"members"`
	Lag      int64        `json:"lag"`
	// WithoutCommit counts the records in the partitions without a committed offset, which Lag omits.
	WithoutCommit int64        `json:"recordsWithoutCommit,omitempty"`
	Offsets       []offsetView `json:"offsets,omitempty"`

	Assignment *display.Assignment `json:"assignment,omitempty"`
	// ZooKeeperSide is set if the group's sides are separate. The other fields then describe its Kafka side.
	ZooKeeperSide *groupView `json:"zookeeperSide,omitempty"`
}

type memberView struct {
	ID         string `json:"id"`
	Kind       string `json:"kind"` // a member kind from package display, such as display.Classic
	Instance   string `json:"instance,omitempty"`
	Client     string `json:"client"`
	Host       string `json:"host"`
	Partitions string `json:"partitions"`
}

type offsetView struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed *int64 `json:"committed"` // null: none
	End       int64  `json:"end"`
	Lag       *int64 `json:"lag"`
	Member    string `json:"member,omitempty"`
}

// groupViewOf converts a group description. by848 maps member IDs to kinds for a KIP-848 group, and
// is nil for other groups.
func groupViewOf(g kadm.DescribedGroupLag, by848 map[string]string) groupView {
	v := groupView{Name: g.Group, State: g.State, Strategy: g.Protocol, Members: []memberView{}}
	reader := map[string]string{} // "topic-partition" to the ID of its owner
	var kinds []string
	for _, m := range g.Members {
		mv := memberView{ID: m.MemberID, Client: m.ClientID, Host: m.ClientHost, Kind: display.Classic}
		if host, ok := display.ZooKeeperHost(m.ClientHost); ok {
			mv.Kind, mv.Host = display.ZooKeeper, host
		} else if k := by848[m.MemberID]; k != "" {
			mv.Kind = k
		} else if g.ProtocolType == display.Streams {
			mv.Kind = display.Streams
		}
		mv.Instance = deref(m.InstanceID)
		c, ok := m.Assigned.AsConsumer()
		if raw, other := m.Assigned.Raw(); other && g.ProtocolType == display.Streams {
			c = new(kmsg.ConsumerMemberAssignment)
			ok = c.ReadFrom(raw) == nil
		}
		if ok {
			var parts []string
			for _, t := range c.Topics {
				parts = append(parts, t.Topic+"("+joinInts(t.Partitions)+")")
				for _, n := range t.Partitions {
					reader[fmt.Sprint(t.Topic, "-", n)] = m.MemberID
				}
			}
			sort.Strings(parts)
			mv.Partitions = strings.Join(parts, " ")
		}
		v.Members, kinds = append(v.Members, mv), append(kinds, mv.Kind)
	}
	v.Type = display.GroupKind(kinds, g.ProtocolType, by848 != nil)
	for _, l := range g.Lag.Sorted() {
		o := offsetView{Topic: l.Topic, Partition: l.Partition, End: l.End.Offset}
		if l.Commit.At >= 0 {
			o.Committed = &l.Commit.At
		}
		// A partition without a committed offset has no lag, as in Kafka's tools and the metrics.
		if o.Committed != nil && l.Err == nil && l.Lag >= 0 {
			o.Lag = &l.Lag
			v.Lag += l.Lag
		}
		if o.Committed == nil && l.End.Err == nil && l.Start.Err == nil {
			v.WithoutCommit += max(l.End.Offset-l.Start.Offset, 0)
		}
		if o.Member = reader[fmt.Sprint(l.Topic, "-", l.Partition)]; l.Member != nil {
			o.Member = l.Member.MemberID
		}
		v.Offsets = append(v.Offsets, o)
	}
	return v
}

// describeGroups returns the named groups with their lag, or all groups if names is empty.
func describeGroups(ctx context.Context, cl *kgo.Client, names ...string) ([]groupView, error) {
	adm := kadm.NewClient(cl)
	if len(names) == 0 {
		all, err := listGroupNames(ctx, adm)
		if err != nil {
			return nil, fmt.Errorf("list groups: %w", err)
		}
		if names = all; len(names) == 0 {
			return []groupView{}, nil
		}
	}
	shares, err := shareGroups(ctx, adm, names)
	if err != nil {
		return nil, err
	}
	sides, err := zooKeeperSides(ctx, cl, names...)
	if err != nil {
		return nil, fmt.Errorf("describe groups: %w", err)
	}
	views := slices.Collect(maps.Values(shares))
	names = slices.DeleteFunc(slices.Clone(names), func(n string) bool { _, ok := shares[n]; return ok })
	if len(names) == 0 {
		return sortedGroups(views, sides), nil
	}
	got, err := adm.Lag(ctx, names...)
	if err != nil {
		return nil, fmt.Errorf("describe groups: %w", err)
	}
	by848 := consumerMemberKinds(ctx, adm, names)
	for _, g := range got.Sorted() {
		if g.State == deadState && sides[g.Group] != nil { // it has no Kafka side
			views = append(views, groupView{
				Name:    g.Group,
				State:   g.State,
				Type:    display.GroupKind(nil, "", false),
				Members: []memberView{},
			})
			continue
		}
		if g.State == deadState {
			return nil, fmt.Errorf("describe groups: group %s does not exist", g.Group)
		}
		if err := g.Error(); err != nil {
			return nil, fmt.Errorf("describe groups: %s: %w", g.Group, err)
		}
		views = append(views, groupViewOf(g, by848[g.Group]))
	}
	return sortedGroups(views, sides), nil
}

// sortedGroups sorts views by name, and gives each its separate ZooKeeper side.
func sortedGroups(views []groupView, zooKeeperSides map[string]*groupView) []groupView {
	for i := range views {
		views[i].ZooKeeperSide = zooKeeperSides[views[i].Name]
	}
	slices.SortFunc(views, func(a, b groupView) int { return strings.Compare(a.Name, b.Name) })
	return views
}

// consumerMemberKinds returns member kinds by group and member ID. It has an entry for each KIP-848
// group among names, even an empty one, and none if the brokers lack KIP-848.
func consumerMemberKinds(ctx context.Context, adm *kadm.Client, names []string) map[string]map[string]string {
	out := map[string]map[string]string{}
	described, err := adm.DescribeConsumerGroups(ctx, names...)
	if err != nil && len(described) == 0 {
		return out
	}
	for _, g := range described {
		if g.Err != nil { // not a KIP-848 group
			continue
		}
		kinds := map[string]string{}
		for _, m := range g.Members {
			kinds[m.MemberID] = display.Consumer
			if m.MemberType == 0 {
				kinds[m.MemberID] = display.Classic
			}
		}
		out[g.Group] = kinds
	}
	return out
}

func (a *app) groupList() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List groups of all types with their state, members and lag",
		Args:    cobra.NoArgs,
		Example: "  barnabas group list -b kafka1:9092",
		RunE: func(cmd *cobra.Command, _ []string) error {
			views, err := allGroups(cmd.Context(), &b)
			if err != nil {
				return err
			}
			if a.out.IsJSON() {
				return a.out.JSON(views)
			}
			rows := [][]string{{"GROUP", "TYPE", "STATE", "MEMBERS", "LAG"}}
			for _, g := range views {
				for _, v := range g.listed() {
					rows = append(rows, []string{v.Name, v.Type, v.State, strconv.Itoa(len(v.Members)), strconv.FormatInt(v.Lag, 10)})
				}
			}
			return a.out.Table(rows)
		},
	}
	b.AddFlags(cmd)
	return a.watchable(cmd)
}

// allGroups describes all groups, which needs a response from every broker. A frozen broker stays in
// Metadata for two more seconds and may be the coordinator, so a timeout is retried with a new
// client and broker list.
func allGroups(ctx context.Context, b *connect.Brokers) (views []groupView, err error) {
	for range 4 {
		if views, err = allGroupsOnce(ctx, b); !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			break
		}
	}
	return views, err
}

func allGroupsOnce(ctx context.Context, b *connect.Brokers) ([]groupView, error) {
	cl, err := b.Client(ctx)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*connect.ResponseTimeout-time.Second)
	defer cancel()
	views, err := describeGroups(ctx, cl)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w (%w)", err, ctx.Err())
	}
	return views, err
}

func (a *app) groupDescribe() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "describe GROUP...",
		Short:   "Show members, assignments, committed offsets and lag",
		Args:    cobra.MinimumNArgs(1),
		Example: "  barnabas group describe readers --watch",
		RunE: b.WithClient(func(cmd *cobra.Command, names []string, cl *kgo.Client) error {
			views, err := describeGroups(cmd.Context(), cl, names...)
			if err != nil {
				return err
			}
			for i := range views {
				if err := views[i].addAssignment(cmd.Context(), cl); err != nil {
					return err
				}
			}
			if a.out.IsJSON() {
				return a.out.JSON(views)
			}
			for i, v := range views {
				if i > 0 {
					fmt.Fprintln(a.out.Stdout)
				}
				if err := printGroup(a.out, v); err != nil {
					return err
				}
			}
			return nil
		}),
	}
	b.AddFlags(cmd)
	return a.watchable(cmd)
}

func printGroup(out *output.Printer, v groupView) error {
	if v.ZooKeeperSide == nil {
		return printSide(out, v.Name, v)
	}
	if v.State == deadState {
		out.Printf("%s, Kafka side: no members or offsets\n", v.Name)
	} else if err := printSide(out, v.Name+", Kafka side", v); err != nil {
		return err
	}
	return printSide(out, v.Name+", separate ZooKeeper side", *v.ZooKeeperSide)
}

// lagText does not call a group current that has records to read and no committed offset.
func (v groupView) lagText() string {
	hasCommit := slices.ContainsFunc(v.Offsets, func(o offsetView) bool { return o.Committed != nil })
	if !hasCommit && v.WithoutCommit > 0 {
		return "lag unknown"
	}
	return fmt.Sprintf("lag %d", v.Lag)
}

// printSide prints a group with shared sides, or one side of a group.
func printSide(out *output.Printer, title string, v groupView) error {
	out.Printf("%s: %s, %s", title, v.Type, v.State)
	if v.Strategy != "" {
		out.Printf(", strategy %s", v.Strategy)
	}
	out.Printf(", %s, %s\n", display.Count(len(v.Members), "member"), v.lagText())
	if v.WithoutCommit > 0 {
		out.Printf("Partitions without a committed offset hold %s, which the lag omits.\n", display.Count(int(v.WithoutCommit), "record"))
	}
	printAssignment(out, v.Assignment)
	if len(v.Members) > 0 {
		rows := [][]string{{"MEMBER", "KIND", "CLIENT", "HOST", "PARTITIONS"}}
		for _, m := range v.Members {
			rows = append(rows, []string{m.ID, m.Kind, m.Client, m.Host, m.Partitions})
		}
		if err := out.Table(rows); err != nil {
			return err
		}
	}
	if len(v.Offsets) == 0 {
		return nil
	}
	rows := [][]string{{"TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"}}
	for _, o := range v.Offsets {
		rows = append(rows, []string{
			o.Topic,
			strconv.Itoa(int(o.Partition)),
			orDash(o.Committed),
			strconv.FormatInt(o.End, 10),
			orDash(o.Lag),
			o.Member,
		})
	}
	return out.Table(rows)
}

func (a *app) groupExplain() *cobra.Command {
	var admin connect.AdminPort
	var noLag bool
	cmd := &cobra.Command{
		Use:   "explain GROUP",
		Short: "Show why a group lags, its stalled partitions and the causes of its last 100 rebalances",
		Args:  cobra.ExactArgs(1),
		Long: "Show the causes of a group's last 100 rebalances, its stalled partitions, and why it lags.\n\n" +
			"A group that is behind is measured for 12 s, and one that keeps up for about 2 s.\n" +
			"A cause is named only if the measurements prove it.",
		Example: "  barnabas group explain readers -b kafka1:9092",
		RunE: func(cmd *cobra.Command, args []string) error {
			var got explanation
			path := "/v1/groups/" + url.PathEscape(args[0]) + "/rebalances"
			if err := admin.Get(cmd.Context(), "group explain", path, &got); err != nil {
				return err
			}
			if a.out.IsJSON() {
				if !noLag {
					got.Lag = measureLag(cmd.Context(), a.out, admin, path)
				}
				return a.out.JSON(got)
			}
			events := got.Events
			if len(events) == 0 { // nodes up to version 0.7.0 send none
				events = got.Rebalances
			}
			for _, r := range events {
				a.out.Printf("%s  %s  %s: %s\n", r.Time.Local().Format(time.DateTime), generationLabel(r), r.Cause, r.Why)
				a.out.Printf("    members %d -> %d, waited %s", r.Before, r.After, time.Duration(r.WaitedMs)*time.Millisecond)
				if r.WaitedFor != "" {
					a.out.Printf(", longest for %s", r.WaitedFor)
				}
				fmt.Fprintln(a.out.Stdout)
				for _, part := range []struct {
					word string
					list []string
				}{{"joined", r.Joined}, {"left", r.Left}, {"held", r.Holds}} {
					if len(part.list) > 0 {
						a.out.Printf("    %s: %s\n", part.word, strings.Join(part.list, ", "))
					}
				}
				for _, moved := range r.Moved {
					a.out.Printf("    moved: %s\n", moved)
				}
				for _, note := range r.Notes {
					a.out.Printf("    note: %s\n", note)
				}
			}
			printAssignment(a.out, got.Assignment)
			for _, warning := range got.Warnings {
				a.out.Printf("%s\n", warning)
			}
			if len(got.Stalls) > 0 {
				a.out.Printf("%s\n", display.DescribeStalls(got.Stalls))
			}
			if noLag {
				return nil
			}
			if report := measureLag(cmd.Context(), a.out, admin, path); report != nil {
				return printLag(a.out, report)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&noLag, "no-lag", false, "do not measure the lag")
	admin.AddFlags(cmd, "admin addresses of nodes, host:port,...; uses the first that responds")
	return cmd
}

// generationLabel says which generation an entry of a group's history began.
func generationLabel(r display.Rebalance) string {
	if r.Kind == display.KindMixed {
		return "mixed group"
	}
	return strings.TrimSpace(fmt.Sprintf("%s generation %d", r.Kind, r.Generation))
}

func (a *app) groupDelete() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "delete GROUP...",
		Short:   "Delete empty groups and their committed offsets",
		Args:    cobra.MinimumNArgs(1),
		Example: "  barnabas group delete readers",
		RunE: b.WithClient(func(cmd *cobra.Command, names []string, cl *kgo.Client) error {
			if err := prompt.Confirm(cmd, "delete group "+strings.Join(names, ", ")); err != nil {
				return err
			}
			if cmdline.IsDryRun(cmd) {
				return previewGroupDeletion(cmd.Context(), a.out, cl, names)
			}
			got, err := kadm.NewClient(cl).DeleteGroups(cmd.Context(), names...)
			if err != nil && len(got) == 0 {
				return fmt.Errorf("delete groups: %w", err)
			}
			var out []outcome
			for _, g := range got.Sorted() {
				o := outcome{Name: g.Group}
				if g.Err != nil {
					o.Error = g.Err.Error()
				}
				out = append(out, o)
			}
			return reportOutcomes(a.out, "deleted", out)
		}),
	}
	prompt.SafeguardFlags(cmd)
	b.AddFlags(cmd)
	return cmd
}

// partitionSet holds the partitions selected by --topic. An empty set selects the whole topic.
type partitionSet map[string]map[int32]bool

func (s partitionSet) names() (out []string) {
	for t := range s {
		out = append(out, t)
	}
	sort.Strings(out)
	return out
}

func partitionSets(topics []string) (partitionSet, error) {
	out := partitionSet{}
	for _, t := range topics {
		name, list, some := strings.Cut(t, ":")
		if out[name] == nil {
			out[name] = map[int32]bool{}
		}
		for _, p := range strings.Split(list, ",") {
			n, err := strconv.ParseInt(p, 10, 32)
			if some && (err != nil || n < 0) || name == "" {
				return nil, usagef("--topic %q is not topic or topic:partition,...", t)
			}
			if some && !slices.Contains(topics, name) {
				out[name][int32(n)] = true
			}
		}
	}
	return out, nil
}

// parseTo reads --to.
func parseTo(to string) (request.Place, error) {
	at, err := request.ParsePlace(to, time.Now())
	if err != nil {
		return at, usagef("--to %w", err)
	}
	return at, nil
}

// resolvePositions resolves --to to an offset in each wanted partition, clamped to its range.
func resolvePositions(ctx context.Context, adm *kadm.Client, wanted partitionSet, to request.Place) ([]position, error) {
	topics := wanted.names()
	starts, err := offsetsOf(adm.ListStartOffsets(ctx, topics...))
	if err != nil {
		return nil, err
	}
	ends, err := offsetsOf(adm.ListEndOffsets(ctx, topics...))
	if err != nil {
		return nil, err
	}
	at := starts
	if to.Time == request.Latest {
		at = ends
	} else if to.Time >= 0 {
		if at, err = offsetsOf(adm.ListOffsetsAfterMilli(ctx, to.Time, topics...)); err != nil {
			return nil, err
		}
	}
	for topic, set := range wanted {
		for p := range set {
			if _, ok := at.Lookup(topic, p); !ok {
				return nil, fmt.Errorf("topic %s has no partition %d", topic, p)
			}
		}
	}
	var out []position
	at.Each(func(o kadm.ListedOffset) {
		if set := wanted[o.Topic]; len(set) > 0 && !set[o.Partition] {
			return
		}
		start, _ := starts.Lookup(o.Topic, o.Partition)
		end, _ := ends.Lookup(o.Topic, o.Partition)
		p := position{ListedOffset: o, start: start.Offset, end: max(end.Offset, o.Offset)}
		p.moveTo(to.In(0, math.MaxInt64, o.Offset))
		if to.Time >= 0 {
			p.checkTime(time.UnixMilli(to.Time))
		}
		out = append(out, p)
	})
	for _, o := range out {
		if err := to.Check(ends[o.Topic][o.Partition].Offset); err != nil {
			return nil, usagef("--to %w", err)
		}
	}
	sort.Slice(out, func(i, j int) bool {
		return out[i].Topic < out[j].Topic || out[i].Topic == out[j].Topic && out[i].Partition < out[j].Partition
	})
	return out, nil
}

func offsetsOf(o kadm.ListedOffsets, err error) (kadm.ListedOffsets, error) {
	o.Each(func(p kadm.ListedOffset) {
		if err == nil && p.Err != nil {
			err = fmt.Errorf("topic %q: %w", p.Topic, p.Err)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list offsets: %w", err)
	}
	return o, nil
}

// orDash formats an optional number for a table.
func orDash(n *int64) string {
	if n == nil {
		return "-"
	}
	return strconv.FormatInt(*n, 10)
}
