package ztree

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Op is a kind of write.
type Op uint8

// The writes of ZooKeeper's clients.
const (
	OpCreate Op = iota + 1
	OpDelete
	OpSetData
	OpSetACL
	OpCheck        // version check within a transaction
	OpRaiseCounter // raises the path's sequence counter to Version
)

// Write is a client's write, with a validated path.
type Write struct {
	Op                    Op
	Path                  string
	Data                  []byte // nil is null
	ACL                   []ACL
	Version               int32 // -1: any
	Ephemeral, Sequential bool
	Container             bool
	TTL                   int64  // milliseconds; 0: no expiry
	NoEphemeral           bool   // for a delete: fail if the znode is ephemeral
	Principal             string // of the client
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
	// Coordinator: the command goes to the group coordinator, which may hold it.
	Coordinator bool
	// Moved means that the plan depends on metadata that may change. After STALE, replan from a
	// newer view.
	Moved bool
	// Current means that the command omits what the view does not call for, so the view must include
	// every acknowledged write.
	Current bool
	// Then, if not nil, must be applied atomically after Command, whose result is that of the write.
	Then *statepb.Command
	// Known is an error code that counts as success, as when deleting a missing topic.
	Known statepb.Code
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
	made := &Stat{Czxid: s.Czxid, Mzxid: s.Mzxid, Pzxid: s.Pzxid, Ctime: s.Ctime, Mtime: s.Mtime, Version: s.Version, Cversion: s.Cversion,
		Aversion: s.Aversion, EphemeralOwner: s.EphemeralOwner, DataLength: cmp.Or(s.DataLength, int32(p.length)), NumChildren: s.NumChildren}
	if p.user {
		made.addClientsDir()
	}
	return made
}

// LacksStat reports whether a successful topic or configuration write has no Stat in its result.
// That happens to results restored from a snapshot below state.KeptStatLevel.
func (p Plan) LacksStat(r *statepb.Result) bool {
	return p.length > 0 && r.Code == statepb.Code_OK && r.Stat == nil
}

func refuse(code statepb.Code, format string, args ...any) Plan {
	return Plan{Code: code, Text: fmt.Sprintf(format, args...)}
}

func command(body *statepb.Command) Plan { return Plan{Command: body} }

// Plan turns a write into a command. topicID is 16 random bytes, for a topic that the write may create. The origin,
// sequence and level of the command are the caller's to set.
func (v View) Plan(w Write, topicID []byte) Plan {
	switch w.Op {
	case OpCheck:
		return v.planCheck(w)
	case OpRaiseCounter: // only stored znodes have sequential children
		return command(&statepb.Command{
			Level: state.CounterLevel,
			Body:  &statepb.Command_RaiseCounter{RaiseCounter: &statepb.RaiseCounter{Path: w.Path, Creates: w.Version}},
		})
	}
	if p, ok := v.planAdmin(w); ok {
		return p
	}
	if v.targetsManagedDir(w) {
		return v.planReadOnly(w)
	}
	if name, ok := strings.CutPrefix(w.Path, ipsPath+"/"); ok {
		return v.planIPConfig(w, name)
	}
	if state.HoldsRights(w.Path) && w.mayExpire() {
		return refuse(statepb.Code_NO_AUTH, "%s: a Kafka ACL must be a persistent znode, so that every change can be audited", w.Path)
	}
	switch p := state.ParsePath(w.Path); p.Kind {
	case state.PathTopic:
		return v.planTopic(w, p, topicID)
	case state.PathConfig:
		return v.planConfig(w, p)
	case state.PathBroker, state.PathController:
		return v.planReadOnly(w)
	case state.Free:
		if user, ok := clientsOf(w.Path); ok {
			if _, ok := v.s.Config("users", user); !ok {
				return refuse(statepb.Code_NO_NODE, "%s: user %s does not exist", w.Path, user)
			}
			return v.planReadOnly(w)
		}
		if entity, below := belowConfig(w.Path); below && w.Op == OpCreate {
			if _, ok := v.Node(entity, Observer{}); ok {
				return refuse(statepb.Code_NO_AUTH, "%s: this znode cannot be created under %s", w.Path, entity)
			}
		}
	case state.PathOffset:
		if w.Op == OpSetACL && !v.s.SidesSeparate(p.Group) {
			return v.planReadOnly(w)
		}
	case state.PathMember:
		return v.planMember(w, p)
	case state.PathOwner:
		if w.Op == OpCreate && !w.Sequential {
			return v.planOwner(w, p)
		}
	}
	return planStored(w)
}

// targetsManagedDir reports whether w writes the parent znode of the servers or of the quotas per address.
func (v View) targetsManagedDir(w Write) bool {
	switch {
	case w.Path == state.ServersPath:
		return true
	case w.Path != ipsPath:
		return false
	case w.Sequential:
		return false // it creates a sibling
	}
	setsStoredACL := w.Op == OpSetACL && v.storesIPsDir()
	return !setsStoredACL
}

// planOwner plans the creation of an owner znode.
func (v View) planOwner(w Write, p state.Path) Plan {
	separate := v.s.SidesSeparate(p.Group)
	if separate && !w.Ephemeral {
		return planStored(w)
	}
	plan := planClaim(w, p) // also with separate sides, which may be joined before it is applied
	plan.Coordinator = !separate
	return plan
}

// isPlainRegistration reports whether a write to a registration does not concern the coordinator, because the
// group's sides are separate or the znode has no session.
func (v View) isPlainRegistration(w Write, p state.Path) bool {
	if v.s.Level() < state.SeparateSidesLevel {
		return false
	}
	z, exists := v.s.Znode(w.Path)
	createsPersistent := w.Op == OpCreate && !w.Ephemeral
	updatesPersistent := w.Op == OpSetData && exists && z.Stat.Session() == 0
	return createsPersistent || updatesPersistent || v.s.SidesSeparate(p.Group)
}

// planMember plans a write to a consumer registration.
func (v View) planMember(w Write, p state.Path) Plan {
	plan := planStored(w)
	concernsGroup := !v.isPlainRegistration(w, p)
	// With data it is a join. kafka-node creates without and sets the data only after the reply.
	createsWithData := w.Op == OpCreate && w.Ephemeral && w.Data != nil
	joins := !w.Sequential && (createsWithData || w.Op == OpSetData)
	plan.Coordinator = concernsGroup && joins

	// The writer's ACLs decide what a filter matches, and which topics a member view has.
	reg, parsed := state.ParseRegistration(w.Data)
	hasFilter := reg.Pattern != "static"
	needsWriter := parsed && (hasFilter || reg.Dialect == state.DialectJVM)
	if !needsWriter {
		return plan
	}
	bypassesCoordinator := w.Op == OpCreate && concernsGroup && !joins
	if hasFilter && bypassesCoordinator { // the coordinator must reserve capacity for the filter
		return refuse(statepb.Code_INVALID, "%s: a registration with a topic filter must be ephemeral, and not sequential", w.Path)
	}
	if v.s.Level() < state.WriterLevel {
		return plan
	}
	switch c := plan.Command; w.Op {
	case OpCreate:
		c.GetCreateZnode().Principal = w.Principal
		c.Level = state.WriterLevel
	case OpSetData:
		c.GetSetZnode().Principal = w.Principal
		c.Level = state.WriterLevel
	}
	return plan
}

// planCheck plans a version check of a stored or rendered znode.
func (v View) planCheck(w Write) Plan {
	if within(w.Path, ipsPath) { // the state machine does not know these paths
		return v.planReadOnly(w)
	}
	if user, ok := clientsOf(w.Path); ok { // exists as long as the user, always at version 0
		if w.Version > 0 {
			return v.planReadOnly(w)
		}
		w.Path, w.Version = configDir+"users/"+user, -1
	}
	return command(&statepb.Command{Body: &statepb.Command_CheckZnode{CheckZnode: &statepb.CheckZnode{Path: w.Path, Version: w.Version}}})
}

// planStored plans a write to an ordinary stored znode.
func planStored(w Write) Plan {
	null := w.Data == nil
	switch w.Op {
	case OpCreate:
		return w.command(&statepb.Command{Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: w.Path, Data: w.Data, Null: null,
			Acl: toACL(w.ACL), Ephemeral: w.Ephemeral, Sequential: w.Sequential, Container: w.Container, TtlMs: w.TTL}}})
	case OpDelete:
		return w.command(&statepb.Command{Body: &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{
			Path: w.Path, Version: w.Version, NoEphemeral: w.NoEphemeral}}})
	case OpSetData:
		return command(&statepb.Command{Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{
			Path: w.Path, Data: w.Data, Null: null, Version: w.Version}}})
	default:
		return command(&statepb.Command{Body: &statepb.Command_SetAcl{SetAcl: &statepb.SetAcl{
			Path: w.Path, Acl: toACL(w.ACL), Version: w.Version}}})
	}
}

// command wraps c in a Plan and sets the feature level that the kind of znode requires.
func (w *Write) command(c *statepb.Command) Plan {
	if w.Container || w.TTL > 0 || w.NoEphemeral {
		c.Level = state.TransientLevel
	}
	return command(c)
}

func toACL(in []ACL) []*statepb.Acl {
	out := make([]*statepb.Acl, len(in))
	for i, a := range in {
		out[i] = &statepb.Acl{Perms: a.Perms, Scheme: a.Scheme, Id: a.ID}
	}
	return out
}

// planClaim returns the command that claims a partition.
func planClaim(w Write, p state.Path) Plan {
	number := p.Name
	if i := strings.LastIndexByte(number, '-'); i >= 0 { // pykafka: <leader>-<partition>
		number = number[i+1:]
	}
	partition, _ := state.ParsePartition(number)
	return command(&statepb.Command{Body: &statepb.Command_ClaimOwner{ClaimOwner: &statepb.ClaimOwner{
		Group: p.Group, Topic: p.Topic, Name: p.Name, Partition: partition, Data: w.Data, Null: w.Data == nil, Acl: toACL(w.ACL),
		Ephemeral: w.Ephemeral}}})
}

// planReadOnly rejects a write to a znode that barnabas manages. It returns the error that
// ZooKeeper would, if any, and otherwise NO_AUTH.
func (v View) planReadOnly(w Write) Plan {
	n, ok := v.Node(w.Path, Observer{})
	checksVersion := w.Version != -1 && (w.Op == OpDelete || w.Op == OpSetData || w.Op == OpCheck)
	switch {
	case w.Op == OpCreate && ok:
		return refuse(statepb.Code_NODE_EXISTS, "%s exists", w.Path)
	case w.Op != OpCreate && !ok:
		return refuse(statepb.Code_NO_NODE, "%s does not exist", w.Path)
	case checksVersion && w.Version != n.Stat.Version:
		return refuse(statepb.Code_BAD_VERSION, "%s is at version %d", w.Path, n.Stat.Version)
	}
	return refuse(statepb.Code_NO_AUTH, "%s is managed by barnabas and is read-only", w.Path)
}

// ---- /brokers/topics/<t> ----

// topicDoc is the JSON in /brokers/topics/<t>.
type topicDoc struct {
	Partitions map[string][]int32 `json:"partitions"`
	Adding     map[string][]int32 `json:"adding_replicas"`
	Removing   map[string][]int32 `json:"removing_replicas"`
}

var errDense = errors.New("partitions must be numbered from 0 without gaps")

// assignments returns the partition map in the order of its partitions.
func (doc *topicDoc) assignments() ([]*statepb.Assignment, error) {
	out := make([]*statepb.Assignment, len(doc.Partitions))
	for k, replicas := range doc.Partitions {
		p, ok := state.ParsePartition(k)
		if !ok || int(p) >= len(out) {
			return nil, errDense
		}
		out[p] = &statepb.Assignment{Replicas: replicas}
	}
	if len(out) == 0 {
		return nil, errors.New("no partitions")
	}
	return out, nil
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

func (v View) planTopic(w Write, p state.Path, topicID []byte) Plan {
	writesAssignments := len(p.Rest) == 0 && (w.Op == OpCreate || w.Op == OpSetData)
	if !writesAssignments || w.hasCreateFlags() {
		return v.planReadOnly(w)
	}
	t, exists := v.s.Topic(p.Topic)
	createsVisibleZnode := w.Op == OpCreate && exists && v.s.HasZnodes(p.Topic)
	switch {
	case state.InternalTopic(p.Topic) && !createsVisibleZnode:
		return refuse(statepb.Code_NO_AUTH, "topic %s is internal and cannot be changed", p.Topic)
	case w.Op == OpCreate && exists:
		return refuse(statepb.Code_NODE_EXISTS, "topic %s exists", p.Topic)
	case w.Op == OpSetData && !exists:
		return refuse(statepb.Code_NO_NODE, "topic %s does not exist", p.Topic)
	case w.Op == OpSetData && w.Version != -1 && w.Version != t.Stat.Version:
		return refuse(statepb.Code_BAD_VERSION, "%s is at version %d", w.Path, t.Stat.Version)
	}
	var doc topicDoc
	if err := decode(w.Data, &doc); err != nil {
		return refuse(statepb.Code_INVALID, "%s: %v", w.Path, err)
	}
	as, err := doc.assignments()
	if err != nil {
		return refuse(statepb.Code_INVALID, "%s: %v", w.Path, err)
	}
	if !v.inProgress(p.Topic, doc.Adding, (*state.Partition).Arriving) || !v.inProgress(p.Topic, doc.Removing, removing) {
		return refuse(statepb.Code_NO_AUTH, "%s: adding_replicas and removing_replicas cannot be changed here; use %s to move replicas", w.Path, reassignPath)
	}
	if w.Op == OpCreate {
		plan := command(&statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: &statepb.CreateTopic{
			Name: p.Topic, TopicId: topicID, Assignments: as, KeepConfig: true}}})
		plan.Path = w.Path
		plan.length = len(assignmentsJSON(as))
		return plan
	}
	return v.planGrowth(w, t, as)
}

// inProgress reports whether each list of a written adding_replicas or removing_replicas is empty, or
// repeats what the topic's znode has. Tools that add partitions write these fields back.
func (v View) inProgress(topic string, written map[string][]int32, current func(*state.Partition) []id.BrokerID) bool {
	for name, replicas := range written {
		if len(replicas) == 0 {
			continue
		}
		n, ok := state.ParsePartition(name)
		if !ok {
			return false
		}
		if p, ok := v.s.Partition(topic, n); !ok || !sameReplicas(current(p), replicas) {
			return false
		}
	}
	return true
}

// planGrowth plans an update of a topic's partition map. It may add partitions but not change
// existing ones.
func (v View) planGrowth(w Write, t *state.Topic, as []*statepb.Assignment) Plan {
	same := len(as) >= int(t.Partitions)
	v.s.Partitions(t.Name, func(n int32, p *state.Partition) bool {
		same = same && sameReplicas(p.Replicas, as[n].Replicas)
		return same
	})
	length := len(assignmentsJSON(as)) + len(v.appendMoves(nil, t))
	switch {
	case !same:
		return refuse(statepb.Code_NO_AUTH, "%s: partitions can only be added here; use /admin/reassign_partitions to move replicas", w.Path)
	case len(as) == int(t.Partitions):
		return Plan{Unchanged: new(stat(&t.Stat, length))} // no-op: no watch fires
	}
	grow := &statepb.CreatePartitions{Name: t.Name, From: t.Partitions, Assignments: as[t.Partitions:]}
	if v.s.Level() >= state.TopicVersionLevel {
		grow.NextVersion = w.Version + 1
	}
	plan := command(&statepb.Command{Body: &statepb.Command_CreatePartitions{CreatePartitions: grow}})
	plan.Moved = true
	plan.length = length
	return plan
}

func sameReplicas(have []id.BrokerID, want []int32) bool {
	return slices.EqualFunc(have, want, func(a id.BrokerID, b int32) bool { return int32(a) == b })
}

// ---- /config/<type>/<name> ----

// belowConfig returns the /config/<type>/<name> ancestor of path, if it has one.
func belowConfig(path string) (entity string, below bool) {
	rest, ok := strings.CutPrefix(path, configDir)
	if !ok {
		return "", false
	}
	typ, rest, ok := strings.Cut(rest, "/")
	name, _, below := strings.Cut(rest, "/")
	return configDir + typ + "/" + name, ok && below && state.ConfigType(typ)
}

// configDoc is the JSON in /config/<type>/<name>.
type configDoc struct {
	Version json.Number       `json:"version"`
	Config  map[string]string `json:"config"`
}

func (v View) planConfig(w Write, p state.Path) Plan {
	if w.Op == OpSetACL || w.hasCreateFlags() {
		return v.planReadOnly(w)
	}
	set := &statepb.SetConfig{Type: p.Type, Name: p.Name, Replace: true, ZnodeVersion: w.Version}
	plan := command(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: set}})
	plan.Path = w.Path
	if w.Op == OpDelete {
		set.RemoveRow = true
		return plan
	}
	var written state.Config
	plan.length = len(configJSON(&written))
	plan.user = p.Type == "users"
	set.CreateOnly, set.ExistsOnly = w.Op == OpCreate, w.Op == OpSetData
	if w.Op == OpCreate {
		set.ZnodeVersion = -1
	}
	_, exists := v.s.Config(p.Type, p.Name)
	if (p.Type == state.UserClientConfigs || p.Type == state.IPConfigs) && v.s.Level() < state.QuotasLevel {
		return refuse(statepb.Code_NO_AUTH,
			"%s: quotas per address, or per user and client id, require feature level %d: upgrade all nodes, then run `barnabas cluster level`",
			w.Path, state.QuotasLevel)
	}
	user, _, below := strings.Cut(p.Name, "/")
	if _, ok := v.s.Config("users", user); below && !ok {
		return refuse(statepb.Code_NO_NODE, "%s: user %s does not exist", w.Path, user)
	}
	switch {
	case w.Op == OpCreate && exists:
		return refuse(statepb.Code_NODE_EXISTS, "%s exists", w.Path)
	case w.Op == OpSetData && !exists:
		return refuse(statepb.Code_NO_NODE, "%s does not exist", w.Path)
	case w.Op == OpCreate && len(w.Data) == 0:
		return plan // created as a parent directory: the configuration is empty
	}
	var doc configDoc
	if err := decode(w.Data, &doc); err != nil {
		return refuse(statepb.Code_INVALID, "%s: %v", w.Path, err)
	}
	if doc.Version != "1" {
		return refuse(statepb.Code_INVALID, "%s: version must be 1", w.Path)
	}
	for _, k := range slices.Sorted(maps.Keys(doc.Config)) {
		if p.Type == "brokers" && state.SecretSetting(k) {
			return refuse(statepb.Code_INVALID, "%s: secrets are not stored in the metadata: set %.200s in the broker's configuration file instead", w.Path, k)
		}
		set.Entries = append(set.Entries, &statepb.ConfigEntry{Name: k, Value: doc.Config[k]})
		written.Entries = append(written.Entries, state.KV{Name: k, Value: doc.Config[k]})
	}
	plan.length = len(configJSON(&written))
	return plan
}
