package compare

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// Topic compares partition counts, of which 0 means that the topic is absent.
func (r *Report) Topic(name string, source, copied int) {
	switch {
	case source == copied:
	case copied == 0:
		r.Differ(KindTopic, name, "missing from the copy, or hidden by its ACLs")
	case source == 0:
		r.Differ(KindTopic, name, "missing from the source, or hidden by its ACLs")
	default:
		r.Differ(KindTopic, name, "the partition count is %d at the source and %d in the copy", source, copied)
	}
}

// Position names a committed offset.
type Position struct {
	Group, Topic string
	Partition    int32
}

func (p Position) String() string { return fmt.Sprintf("%s %s-%d", p.Group, p.Topic, p.Partition) }

// InZooKeeper names the offset on the ZooKeeper side of a group with separate sides.
func (p Position) InZooKeeper() string { return p.String() + " in ZooKeeper" }

// Commit is a committed offset.
type Commit struct {
	Offset   int64
	Metadata string
}

// Offset compares the committed offset at p. The source has several values if its offset was
// moving; the copy may then be anywhere between them.
func (r *Report) Offset(p Position, source []Commit, copied map[Position]Commit) {
	r.offset(p.String(), p, source, copied)
}

// ZooKeeperOffset is Offset for the ZooKeeper side of a group with separate sides.
func (r *Report) ZooKeeperOffset(p Position, source []Commit, copied map[Position]Commit) {
	r.offset(p.InZooKeeper(), p, source, copied)
}

func (r *Report) offset(name string, p Position, source []Commit, copied map[Position]Commit) {
	r.Compared.Offsets++
	switch got, ok := copied[p]; {
	case !ok:
		r.Differ(KindOffset, name, "%d at the source, missing from the copy", source[0].Offset)
	case got.Within(source):
	case got.Offset == source[0].Offset:
		r.Differ(KindOffset, name, "the metadata is %q at the source and %q in the copy", source[0].Metadata, got.Metadata)
	default:
		r.Differ(KindOffset, name, "%d at the source and %d in the copy", source[0].Offset, got.Offset)
	}
}

// Within reports whether c is one of the commits or lies between two of them.
func (c Commit) Within(commits []Commit) bool {
	var below, above bool
	for _, other := range commits {
		if c.Offset == other.Offset && strings.ToValidUTF8(c.Metadata, "\uFFFD") == strings.ToValidUTF8(other.Metadata, "\uFFFD") {
			return true
		}
		below, above = below || other.Offset < c.Offset, above || other.Offset > c.Offset
	}
	return below && above
}

// Settings compares every setting that either cluster has for an entity, such as a topic.
func (r *Report) Settings(entity string, source, copied map[string]string) {
	names := map[string]string{}
	maps.Copy(names, source)
	maps.Copy(names, copied)
	for name := range names {
		r.Compared.Settings++
		if want, got := canonical(source, name), canonical(copied, name); want != got {
			r.Differ(KindSetting, entity+" "+name, "%s at the source and %s in the copy", want, got)
		}
	}
}

// canonical spells the values that Kafka treats as equal in the same way.
func canonical(settings map[string]string, name string) string {
	value, ok := settings[name]
	if !ok {
		return "unset"
	}
	value = strings.TrimSpace(value)
	if n, err := strconv.ParseInt(value, 10, 64); err == nil {
		if strings.HasPrefix(strings.TrimPrefix(name, "log."), "retention.") {
			n = max(n, -1)
		}
		return strconv.FormatInt(n, 10)
	}
	if f, err := strconv.ParseFloat(value, 64); err == nil {
		return strconv.FormatFloat(f, 'f', -1, 64)
	}
	items := strings.Fields(strings.ReplaceAll(strings.ToLower(value), ",", " "))
	slices.Sort(items)
	return strconv.Quote(strings.Join(items, ","))
}

// ACLs compares two sets of ACLs.
func (r *Report) ACLs(source, copied map[acl.Pattern][]acl.Entry) {
	subtract := func(from, other map[acl.Pattern][]acl.Entry, m mismatch) (n int) {
		for p, entries := range from {
			for _, e := range entries {
				if n++; !slices.Contains(other[p], e) {
					subject := fmt.Sprintf("%s:%s:%s %s %s %s from %s", p.Type, p.Kind(), p.Name, e.Permission(), e.Principal, e.Operation, e.Host)
					r.Differ(KindACL, subject, "%s", mismatchText[m])
				}
			}
		}
		return n
	}
	r.Compared.ACLs += subtract(source, copied, onlyInSource)
	subtract(copied, source, onlyInCopy)
}

// Settle repeats a comparison for up to wait, until every subject has been equal at least once.
// The result has the differences that lasted, which the delay of a copy does not explain.
func Settle(ctx context.Context, wait time.Duration, attempt func(*Report)) *Report {
	var lasting map[Finding]bool // nil until an attempt has read everything
	for deadline := time.Now().Add(wait); ; {
		r := &Report{}
		attempt(r)
		r.Differences = slices.DeleteFunc(r.Differences, func(f Finding) bool {
			return lasting != nil && f.Kind != KindUnreadable && !lasting[Finding{Kind: f.Kind, Subject: f.Subject}]
		})
		// The settings and offsets of a missing topic are not compared, so they have not been equal.
		if !slices.ContainsFunc(r.Differences, func(f Finding) bool { return f.Kind == KindUnreadable || f.Kind == KindTopic }) {
			lasting = map[Finding]bool{}
			for _, f := range r.Differences {
				lasting[Finding{Kind: f.Kind, Subject: f.Subject}] = true
			}
		}
		if len(r.Differences) == 0 || !pause(ctx, deadline) {
			return r
		}
	}
}
