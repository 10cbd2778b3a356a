package ztree

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Write is a client's create, delete, setData, setACL or raiseCounter, or a check within a multi. Plan
// assumes that its path, ACL and flags are well-formed.
type Write struct {
	Op                    jute.Op // OpCreate for every kind of create, and OpDelete for every kind of delete
	Path                  string
	Data                  []byte // nil is null
	ACL                   []jute.ACL
	Version               int32 // -1: any; for OpRaiseCounter, the new value of the path's sequence counter
	Ephemeral, Sequential bool
	Container             bool  // deleted after its last child
	Timed                 bool  // requested as createTTL, so TTL must be valid
	TTL                   int64 // milliseconds without a change until it is deleted; 0: no expiry
	NoEphemeral           bool  // for a delete: fail if the znode is ephemeral
	// Root is the chroot of the client's path, or "/". It is empty if the server has no chroots.
	Root string

	// Set by the authorization of the write.
	Principal string          // of the client
	Judged    *statepb.Judged // the znode ACL that allowed it, if any
}

// ACLPath returns the path to authorize, with a placeholder suffix for a sequential znode.
func (w *Write) ACLPath() string {
	if w.Sequential {
		return w.Path + "0000000000"
	}
	return w.Path
}

// hasCreateFlags reports whether w creates anything but a plain persistent znode, the only kind
// that Kafka uses for topics, configurations and admin requests.
func (w *Write) hasCreateFlags() bool { return w.Sequential || w.mayExpire() }

// mayExpire reports whether w creates a znode that can disappear without a client's delete.
func (w *Write) mayExpire() bool { return w.Ephemeral || w.Container || w.TTL > 0 }

// Plan is the translation of a write: a metadata command, or an immediate result.
type Plan struct {
	Command *statepb.Command // nil: Code and Text are the result, and OK means a no-op
	Code    statepb.Code
	Text    string // human-readable reason for a rejection
	// Coordinator: the command goes to the group coordinator, which may hold it, that is, delay its result.
	Coordinator bool
	// ReplanIfStale means that the plan depends on metadata that may change. After STALE, replan from a
	// newer tree.
	ReplanIfStale bool
	// NeedsCurrentTree means that the command omits what the tree does not call for, so the tree must include
	// every acknowledged write.
	NeedsCurrentTree bool
	// Then, if not nil, must be applied atomically after Command, whose result is that of the write.
	Then *statepb.Command
	// ToleratedError is an error code that counts as success, as when deleting a missing topic.
	ToleratedError statepb.Code
	// Path is the path that a create returns if the command's result has none.
	Path string
	// Unchanged is the znode's Stat if the write is a no-op.
	Unchanged *Stat

	length int  // rendered size of the topic or configuration written; 0 for other writes
	user   bool // the configuration is a user's
}

// Stat returns the znode's Stat after the write, or nil if neither r nor the plan has one.
func (p Plan) Stat(r *statepb.Result) *Stat {
	s := r.Stat
	if s == nil {
		return p.Unchanged
	}
	made := &Stat{
		Czxid: s.Czxid, Mzxid: s.Mzxid, Pzxid: s.Pzxid,
		Ctime: s.Ctime, Mtime: s.Mtime,
		Version: s.Version, Cversion: s.Cversion, Aversion: s.Aversion,
		EphemeralOwner: s.EphemeralOwner,
		DataLength:     cmp.Or(s.DataLength, int32(p.length)),
		NumChildren:    s.NumChildren,
	}
	if p.user {
		made.addClientsDir()
	}
	return made
}

func refuse(code statepb.Code, format string, args ...any) Plan {
	return Plan{Code: code, Text: fmt.Sprintf(format, args...)}
}

func command(body *statepb.Command) Plan { return Plan{Command: body} }

// Plan turns a write into a command. topicID is 16 random bytes, for a topic that the write may create. The origin
// and sequence of the command are the caller's to set.
func (tr Tree) Plan(w Write, topicID []byte) Plan {
	switch w.Op {
	case jute.OpCheck:
		return tr.planCheck(w)
	case jute.OpRaiseCounter: // only stored znodes have sequential children
		return command(&statepb.Command{
			Body: &statepb.Command_RaiseCounter{RaiseCounter: &statepb.RaiseCounter{Path: w.Path, Creates: w.Version}},
		})
	}
	if p, ok := tr.planAdmin(w); ok {
		return p
	}
	if tr.targetsManagedDir(w) {
		return tr.planReadOnly(w)
	}
	if name, ok := strings.CutPrefix(w.Path, ipsPath+"/"); ok {
		return tr.planIPConfig(w, name)
	}
	if state.HoldsACLs(w.Path) && w.mayExpire() {
		return refuse(statepb.Code_NO_AUTH, "%s: a Kafka ACL must be a persistent znode, so that every change can be audited", w.Path)
	}
	switch p := state.ParsePath(w.Path); p.Kind {
	case state.PathTopic:
		return tr.planTopic(w, p, topicID)
	case state.PathConfig:
		return tr.planConfig(w, p)
	case state.PathBroker, state.PathController:
		return tr.planReadOnly(w)
	case state.Free:
		if user, ok := clientsOf(w.Path); ok {
			if _, ok := tr.s.Config("users", user); !ok {
				return refuse(statepb.Code_NO_NODE, "%s: user %s does not exist", w.Path, user)
			}
			return tr.planReadOnly(w)
		}
		if entity, below := belowConfig(w.Path); below && w.Op == jute.OpCreate {
			if _, ok := tr.Node(entity, Observer{}); ok {
				return refuse(statepb.Code_NO_AUTH, "%s: this znode cannot be created under %s", w.Path, entity)
			}
		}
	case state.PathOffset:
		if w.Op == jute.OpSetACL && !tr.s.SidesSeparate(p.Group) {
			return tr.planReadOnly(w)
		}
	case state.PathMember:
		return tr.planMember(w, p)
	case state.PathOwner:
		if w.Op == jute.OpCreate && !w.Sequential {
			return tr.planOwner(w, p)
		}
	}
	return planStored(w)
}

// targetsManagedDir reports whether w writes the parent znode of the servers or of the quotas per address.
func (tr Tree) targetsManagedDir(w Write) bool {
	switch {
	case w.Path == state.ServersPath:
		return true
	case w.Path != ipsPath:
		return false
	case w.Sequential:
		return false // it creates a sibling
	}
	setsStoredACL := w.Op == jute.OpSetACL && tr.storesIPsDir()
	return !setsStoredACL
}

// planOwner plans the creation of an owner znode, by which a consumer claims a partition. A group's sides
// are its ZooKeeper-based and its Kafka-protocol members. While they are separate (state.View.SidesSeparate),
// the group's znodes are ordinary ones, and the group coordinator is not involved.
func (tr Tree) planOwner(w Write, p state.Path) Plan {
	separate := tr.s.SidesSeparate(p.Group)
	if separate && !w.Ephemeral {
		return planStored(w)
	}
	plan := planClaim(w, p) // also with separate sides, which may be joined before it is applied
	plan.Coordinator = !separate
	return plan
}

// isPlainRegistration reports whether a write to a registration does not concern the coordinator, because the
// group's sides are separate or the znode has no session.
func (tr Tree) isPlainRegistration(w Write, p state.Path) bool {
	z, exists := tr.s.Znode(w.Path)
	createsPersistent := w.Op == jute.OpCreate && !w.Ephemeral
	updatesPersistent := w.Op == jute.OpSetData && exists && z.Stat.Session() == 0
	return createsPersistent || updatesPersistent || tr.s.SidesSeparate(p.Group)
}

// planMember plans a write to a consumer's registration, its znode under /consumers/<group>/ids.
func (tr Tree) planMember(w Write, p state.Path) Plan {
	plan := planStored(w)
	concernsGroup := !tr.isPlainRegistration(w, p)
	// With data it is a join. kafka-node creates without and sets the data only after the reply.
	createsWithData := w.Op == jute.OpCreate && w.Ephemeral && w.Data != nil
	joins := !w.Sequential && (createsWithData || w.Op == jute.OpSetData)
	plan.Coordinator = concernsGroup && joins

	// The writer's ACLs decide what a filter matches, and which topics a member view has.
	reg, parsed := state.ParseRegistration(w.Data)
	hasFilter := reg.Pattern != "static"
	needsWriter := parsed && (hasFilter || reg.Dialect == state.DialectJVM)
	if !needsWriter {
		return plan
	}
	bypassesCoordinator := w.Op == jute.OpCreate && concernsGroup && !joins
	if hasFilter && bypassesCoordinator { // the coordinator must reserve capacity for the filter
		return refuse(statepb.Code_INVALID, "%s: a registration with a topic filter must be ephemeral, and not sequential", w.Path)
	}
	switch c := plan.Command; w.Op {
	case jute.OpCreate:
		c.GetCreateZnode().Principal = w.Principal
	case jute.OpSetData:
		c.GetSetZnode().Principal = w.Principal
	}
	return plan
}

// planCheck plans a version check of a stored or rendered znode.
func (tr Tree) planCheck(w Write) Plan {
	if within(w.Path, ipsPath) { // the state machine does not know these paths
		return tr.planReadOnly(w)
	}
	if user, ok := clientsOf(w.Path); ok { // exists as long as the user, always at version 0
		if w.Version > 0 {
			return tr.planReadOnly(w)
		}
		w.Path, w.Version = configDir+"users/"+user, -1
	}
	return command(&statepb.Command{
		Body: &statepb.Command_CheckZnode{CheckZnode: &statepb.CheckZnode{Path: w.Path, Version: w.Version}},
	})
}

// planStored plans a write to an ordinary stored znode.
func planStored(w Write) Plan {
	null := w.Data == nil
	switch w.Op {
	case jute.OpCreate:
		return command(&statepb.Command{
			Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: w.Path, Data: w.Data, Null: null,
				Acl: toACL(w.ACL), Ephemeral: w.Ephemeral, Sequential: w.Sequential, Container: w.Container, TtlMs: w.TTL}},
		})
	case jute.OpDelete:
		return command(&statepb.Command{Body: &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{
			Path: w.Path, Version: w.Version, NoEphemeral: w.NoEphemeral}}})
	case jute.OpSetData:
		return command(&statepb.Command{Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{
			Path: w.Path, Data: w.Data, Null: null, Version: w.Version}}})
	default:
		return command(&statepb.Command{Body: &statepb.Command_SetAcl{SetAcl: &statepb.SetAcl{
			Path: w.Path, Acl: toACL(w.ACL), Version: w.Version}}})
	}
}

func toACL(in []jute.ACL) []*statepb.Acl {
	out := make([]*statepb.Acl, len(in))
	for i, a := range in {
		out[i] = &statepb.Acl{Perms: a.Perms, Scheme: a.Scheme, Id: a.ID}
	}
	return out
}

// planClaim returns the command that claims a partition.
func planClaim(w Write, p state.Path) Plan {
	number := p.Name
	if _, last, hasLeader := strings.CutLast(number, "-"); hasLeader { // pykafka: <leader>-<partition>
		number = last
	}
	partition, _ := state.ParsePartition(number)
	return command(&statepb.Command{Body: &statepb.Command_ClaimOwner{ClaimOwner: &statepb.ClaimOwner{
		Group: p.Group, Topic: p.Topic, Name: p.Name, Partition: partition, Data: w.Data, Null: w.Data == nil, Acl: toACL(w.ACL),
		Ephemeral: w.Ephemeral}}})
}

// planReadOnly rejects a write to a znode that barnabas manages. It returns the error that
// ZooKeeper would, if any, and otherwise NO_AUTH.
func (tr Tree) planReadOnly(w Write) Plan {
	n, ok := tr.Node(w.Path, Observer{})
	checksVersion := w.Version != -1 && (w.Op == jute.OpDelete || w.Op == jute.OpSetData || w.Op == jute.OpCheck)
	switch {
	case w.Op == jute.OpCreate && ok:
		return refuse(statepb.Code_NODE_EXISTS, "%s exists", w.Path)
	case w.Op != jute.OpCreate && !ok:
		return refuse(statepb.Code_NO_NODE, "%s does not exist", w.Path)
	case checksVersion && w.Version != n.Stat.Version:
		return refuse(statepb.Code_BAD_VERSION, "%s is at version %d", w.Path, n.Stat.Version)
	}
	return refuse(statepb.Code_NO_AUTH, "%s is managed by barnabas and is read-only", w.Path)
}

// decode reads one JSON document, and rejects a second value after it. It tolerates a stray closing
// bracket: Kafka ignores all trailing data, and the znode is rendered from the parsed value.
func decode(data []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	if err := d.Decode(into); err != nil {
		return err
	}
	if d.More() {
		return errors.New("unexpected data after the JSON document")
	}
	return nil
}
