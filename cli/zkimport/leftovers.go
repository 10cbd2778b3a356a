package zkimport

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/zkcompat/jute"
)

// reason is why a node is not as it is at the source.
type reason int

const (
	ephemeral reason = iota + 1
	zookeepers
	kafkas
	root
	onlyHere
	// From here on somebody has to do something.
	unreadable
	hidden
	exposed
	forbidden
	oversized
	occupied
	twice
	uncounted
	refused
)

var reasons = map[reason]string{
	ephemeral:  "ephemeral: they end with the sessions of their clients, which make them again here",
	zookeepers: "ZooKeeper's own, with its quotas",
	kafkas:     "Kafka's own, of which the cluster keeps its own: MirrorMaker brings topics with their records, --kafka-settings their settings, quotas, passwords and rights",
	root:       "the root itself: its data and its access list stay as they are here",
	onlyHere:   "only at the target: they stay without --delete, or while a client's session has them",
	unreadable: "the source's access list does not let this client read them: --auth proves more",
	hidden:     "the source shows their access list without passwords: --auth has to prove who may change it, or a super user",
	exposed:    "the source hides what their passwords are verified by, and the target would show it to everybody: give the cluster an authorizer, and let a super user log in to import (--command-config)",
	forbidden:  "an access list at the target forbids it: let a super user import (--auth for the superDigest, or --command-config)",
	oversized:  "larger than the target takes: 1 MiB with path and access list",
	occupied:   "a client of the target has an ephemeral node there",
	twice:      "the source has this name outside of the chroot too, and at the target both are one node (zookeeper.chroots): rename one",
	uncounted:  "the counter of sequential names could not be raised: let a super user import (--auth for the superDigest, or --command-config)",
	refused:    "refused by the target, whose log says why: it may be full (zookeeper.max.bytes)",
}

// refusal is what a server's refusal of a write means.
func refusal(c jute.Code) reason {
	switch c {
	case jute.OK, jute.NoNode: // its parent has gone meanwhile, or was left out
		return 0
	case jute.NoAuth:
		return forbidden
	case tooLarge:
		return oversized
	}
	return refused
}

// leftovers are the topmost nodes that are not as they are at the source.
type leftovers struct {
	mu  sync.Mutex
	why map[string]reason
}

func (l *leftovers) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.why = map[string]reason{}
}

func (l *leftovers) add(why reason, path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.why[path] = why
}

func (l *leftovers) forget(path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.why, path)
}

// Left are nodes that were left out for one reason.
type Left struct {
	Why   string   `json:"why"`
	Fault bool     `json:"fault"` // somebody has to do something, or data is missing
	Paths []string `json:"paths"`
}

// Left lists what is not as it is at the source, for each reason the topmost nodes.
func (im *Import) Left() []Left {
	im.left.mu.Lock()
	defer im.left.mu.Unlock()
	by := map[reason]*Left{}
	for path, why := range im.left.why {
		if by[why] == nil {
			by[why] = &Left{Why: reasons[why], Fault: why > onlyHere}
		}
		by[why].Paths = append(by[why].Paths, path)
	}
	var out []Left
	for _, why := range slices.SortedFunc(maps.Keys(by), cmp.Compare[reason]) {
		slices.Sort(by[why].Paths)
		out = append(out, *by[why])
	}
	return out
}
