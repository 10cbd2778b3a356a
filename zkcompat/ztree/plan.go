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
	OpCheck        // changes nothing: a part of a transaction that wants a version
	OpRaiseCounter // Version is the number from which on sequential nodes below the path are named
)

// Write is a client's write; its path has been checked for form.
type Write struct {
	Op                    Op
	Path                  string
	Data                  []byte // nil is null
	ACL                   []ACL
	Version               int32 // -1: any
	Ephemeral, Sequential bool
	Container             bool
	TTL                   int64  // milliseconds; 0: it stays
	NoEphemeral           bool   // of a delete: one that ends with a session is refused
	Principal             string // of the client
}

// odd tells whether a new node is none that Kafka makes of what it keeps in ZooKeeper.
func (w *Write) hasCreateFlags() bool { return w.Ephemeral || w.Sequential || w.Container || w.TTL > 0 }

// Plan is what a write becomes: a command, or an answer without one.
type Plan struct {
	Command *statepb.Command // nil: Code and Text are the answer; OK means that there is nothing to change
	Code    statepb.Code
	Text    string // why it was refused, for people
	// Coordinator: the command goes to the group coordinator, which may hold it.
	Coordinator bool
	// Moved: the plan stands on a row that may change; after STALE it is made again from a newer view.
	Moved bool
	// Known: refusals that are no failure for this write (deleting what is gone already).
	Known statepb.Code
	// Path is what a create answers with when the command's result has none.
	Path string
	// Unchanged is the Stat of a node that has the data already.
	Unchanged *Stat

	length int  // of the data that a topic or configuration is shown with; 0: it writes none
	user   bool // the configuration is a user's
}

// Stat is the one that the command has made, by its result; nil if that has none.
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

// LacksStat reports whether a topic or configuration was written, and the result does not say which Stat that has made. Such a one is
// from a snapshot below state.KeptStatLevel.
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
	case OpRaiseCounter: // nodes that are shown from other rows have no sequential ones below them
		return command(&statepb.Command{Level: state.CounterLevel, Body: &statepb.Command_RaiseCounter{RaiseCounter: &statepb.RaiseCounter{Path: w.Path, Creates: w.Version}}})
	}
	if w.Path == reassignPath || w.Path == preferredPath || strings.HasPrefix(w.Path, deleteDir) {
		if p, ok := v.planAdmin(w); ok {
			return p
		}
	}
	if w.Path == state.ServersPath {
		return v.planReadOnly(w)
	}
	if state.HoldsRights(w.Path) && (w.Ephemeral || w.Container || w.TTL > 0) {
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
		if w.Op == OpSetACL {
			return v.planReadOnly(w)
		}
	case state.PathMember:
		return v.planMember(w)
	case state.PathOwner:
		if w.Op == OpCreate && !w.Sequential {
			return planClaim(w, p)
		}
	}
	return planStored(w)
}

// planMember is a write of a consumer's registration.
func (v View) planMember(w Write) Plan {
	plan := planStored(w)
	// With data it is a join. kafka-node creates without and sets the data only after the reply.
	plan.Coordinator = !w.Sequential && (w.Op == OpCreate && w.Ephemeral && w.Data != nil || w.Op == OpSetData)
	if reg, ok := state.ParseRegistration(w.Data); !ok || reg.Pattern == "static" {
		return plan
	}
	switch c := plan.Command; {
	case w.Op == OpCreate && !plan.Coordinator: // the coordinator asks for its room
		return refuse(statepb.Code_INVALID, "%s: a registration with a topic filter must be ephemeral, and not sequential", w.Path)
	case v.s.Level() < state.WriterLevel:
	case w.Op == OpCreate:
		c.GetCreateZnode().Principal, c.Level = w.Principal, state.WriterLevel
	case w.Op == OpSetData:
		c.GetSetZnode().Principal, c.Level = w.Principal, state.WriterLevel
	}
	return plan
}

// planCheck is a check of any node.
func (v View) planCheck(w Write) Plan {
	if user, ok := clientsOf(w.Path); ok { // the directory is there with the user, and never changes
		if w.Version > 0 {
			return v.planReadOnly(w)
		}
		w.Path, w.Version = configDir+"users/"+user, -1
	}
	return command(&statepb.Command{Body: &statepb.Command_CheckZnode{CheckZnode: &statepb.CheckZnode{Path: w.Path, Version: w.Version}}})
}

// planFree is a write of a stored node.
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

// command is of the feature level that the kind of the node needs.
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

// planClaim is a create of an owner: whose partition it becomes is the coordinator's to decide.
func planClaim(w Write, p state.Path) Plan {
	number := p.Name
	if i := strings.LastIndexByte(number, '-'); i >= 0 { // pykafka: <leader>-<partition>
		number = number[i+1:]
	}
	partition, _ := state.ParsePartition(number)
	plan := command(&statepb.Command{Body: &statepb.Command_ClaimOwner{ClaimOwner: &statepb.ClaimOwner{
		Group: p.Group, Topic: p.Topic, Name: p.Name, Partition: partition, Data: w.Data, Null: w.Data == nil, Acl: toACL(w.ACL),
		Ephemeral: w.Ephemeral}}})
	plan.Coordinator = true
	return plan
}

// planProjected refuses to write what barnabas itself keeps, with ZooKeeper's own refusal where there is one.
func (v View) planReadOnly(w Write) Plan {
	n, ok := v.Node(w.Path, Observer{})
	switch {
	case w.Op == OpCreate && ok:
		return refuse(statepb.Code_NODE_EXISTS, "%s exists", w.Path)
	case w.Op != OpCreate && !ok:
		return refuse(statepb.Code_NO_NODE, "%s does not exist", w.Path)
	case (w.Op == OpDelete || w.Op == OpSetData || w.Op == OpCheck) && w.Version != -1 && w.Version != n.Stat.Version:
		return refuse(statepb.Code_BAD_VERSION, "%s is at version %d", w.Path, n.Stat.Version)
	}
	return refuse(statepb.Code_NO_AUTH, "%s is managed by barnabas and is read-only", w.Path)
}

// ---- /brokers/topics/<t> ----

// topicDoc is the datum of /brokers/topics/<t>.
type topicDoc struct {
	Partitions map[string][]int32 `json:"partitions"`
}

var errDense = errors.New("partitions must be numbered from 0 without gaps")

// assignments reads a partition map in the order of its partitions.
func assignments(data []byte) ([]*statepb.Assignment, error) {
	var doc topicDoc
	if err := decode(data, &doc); err != nil {
		return nil, err
	}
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

// decode reads one JSON document and nothing after it.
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
	if len(p.Rest) > 0 || w.Op != OpCreate && w.Op != OpSetData || w.hasCreateFlags() {
		return v.planReadOnly(w)
	}
	t, exists := v.s.Topic(p.Topic)
	switch {
	case state.InternalTopic(p.Topic) && !(w.Op == OpCreate && exists && v.s.HasZnodes(p.Topic)):
		return refuse(statepb.Code_NO_AUTH, "topic %s is internal and cannot be changed", p.Topic)
	case w.Op == OpCreate && exists:
		return refuse(statepb.Code_NODE_EXISTS, "topic %s exists", p.Topic)
	case w.Op == OpSetData && !exists:
		return refuse(statepb.Code_NO_NODE, "topic %s does not exist", p.Topic)
	case w.Op == OpSetData && w.Version != -1 && w.Version != t.Stat.Version:
		return refuse(statepb.Code_BAD_VERSION, "%s is at version %d", w.Path, t.Stat.Version)
	}
	as, err := assignments(w.Data)
	if err != nil {
		return refuse(statepb.Code_INVALID, "%s: %v", w.Path, err)
	}
	if w.Op == OpCreate {
		plan := command(&statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: &statepb.CreateTopic{
			Name: p.Topic, TopicId: topicID, Assignments: as, KeepConfig: true}}})
		plan.Path, plan.length = w.Path, len(assignmentsJSON(as))
		return plan
	}
	return v.planGrowth(w, t, as)
}

// planGrowth is a new partition map: more partitions, the same ones, or a reassignment, which is refused here.
func (v View) planGrowth(w Write, t *state.Topic, as []*statepb.Assignment) Plan {
	same := len(as) >= int(t.Partitions)
	v.s.Partitions(t.Name, func(n int32, p *state.Partition) bool {
		same = same && sameReplicas(p.Replicas, as[n].Replicas)
		return same
	})
	switch {
	case !same:
		return refuse(statepb.Code_NO_AUTH, "%s: partitions can only be added here; use /admin/reassign_partitions to move replicas", w.Path)
	case len(as) == int(t.Partitions):
		return Plan{Unchanged: new(stat(&t.Stat, len(assignmentsJSON(as))))} // the same again: nothing changes, nobody is woken
	}
	grow := &statepb.CreatePartitions{Name: t.Name, From: t.Partitions, Assignments: as[t.Partitions:]}
	if v.s.Level() >= state.TopicVersionLevel {
		grow.NextVersion = w.Version + 1
	}
	plan := command(&statepb.Command{Body: &statepb.Command_CreatePartitions{CreatePartitions: grow}})
	plan.Moved, plan.length = true, len(assignmentsJSON(as))
	return plan
}

func sameReplicas(have []id.BrokerID, want []int32) bool {
	return slices.EqualFunc(have, want, func(a id.BrokerID, b int32) bool { return int32(a) == b })
}

// ---- /config/<type>/<name> ----

// belowConfig tells whether a path is below a configured entity, and which.
func belowConfig(path string) (entity string, below bool) {
	rest, ok := strings.CutPrefix(path, configDir)
	if !ok {
		return "", false
	}
	typ, rest, ok := strings.Cut(rest, "/")
	name, _, below := strings.Cut(rest, "/")
	return configDir + typ + "/" + name, ok && below && state.ConfigType(typ)
}

// configDoc is the datum of a configured entity.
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
	plan.length, plan.user = len(configJSON(&written)), p.Type == "users"
	set.CreateOnly, set.ExistsOnly = w.Op == OpCreate, w.Op == OpSetData
	if w.Op == OpCreate {
		set.ZnodeVersion = -1
	}
	_, exists := v.s.Config(p.Type, p.Name)
	if p.Type == state.UserClientConfigs && v.s.Level() < state.QuotasLevel {
		return refuse(statepb.Code_NO_AUTH, "%s: quotas per user and client id require feature level %d: upgrade all nodes, then run `barnabas cluster level`", w.Path, state.QuotasLevel)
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
	case w.Op == OpCreate && w.Data == nil:
		return plan // a directory on the way to something else: an entity without configuration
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

// ---- /admin ----

const (
	deleteDir     = "/admin/delete_topics/"
	reassignPath  = state.ReassignedPath
	preferredPath = "/admin/preferred_replica_election"
)

type adminDoc struct {
	Partitions []struct {
		Topic     string  `json:"topic"`
		Partition int32   `json:"partition"`
		Replicas  []int32 `json:"replicas"`
	} `json:"partitions"`
}

// planAdmin is a tool's order. But for a reassignment it is carried out by the time the create is answered, so the node is never seen. ok is
// false for what is no order.
func (v View) planAdmin(w Write) (p Plan, ok bool) {
	if w.Op != OpCreate || w.hasCreateFlags() {
		return Plan{}, false
	}
	if topic, is := strings.CutPrefix(w.Path, deleteDir); is {
		if strings.Contains(topic, "/") {
			return Plan{}, false
		}
		p = command(&statepb.Command{Body: &statepb.Command_DeleteTopic{DeleteTopic: &statepb.DeleteTopic{Name: topic}}})
		p.Path, p.Known = w.Path, statepb.Code_UNKNOWN_TOPIC // Kafka's controller ignores an unknown topic too
		return p, true
	}
	var doc adminDoc
	if err := decode(w.Data, &doc); err != nil {
		return refuse(statepb.Code_INVALID, "%s: %v", w.Path, err), true
	}
	if w.Path == preferredPath {
		return v.planPreferred(w, doc), true
	}
	return v.planReassignment(w, doc), true
}

// planReassignment begins to move what is not where it should be. The node is there until all has moved; as at Kafka, there is one at a time.
func (v View) planReassignment(w Write, doc adminDoc) Plan {
	if _, ok := v.s.Znode(reassignPath); ok {
		return refuse(statepb.Code_NODE_EXISTS, "%s exists: a partition reassignment is in progress", w.Path)
	}
	cmd := &statepb.ReassignPartitions{}
	for _, m := range doc.Partitions {
		t, ok := v.s.Topic(m.Topic)
		row, ok2 := v.s.Partition(m.Topic, m.Partition)
		if ok && ok2 && len(m.Replicas) > 0 && !sameReplicas(row.Replicas, m.Replicas) { // Kafka's controller ignores others too
			cmd.Reassignments = append(cmd.Reassignments, &statepb.Reassignment{TopicId: t.ID[:], Partition: m.Partition, Replicas: m.Replicas})
		}
	}
	if len(cmd.Reassignments) == 0 {
		return Plan{Path: w.Path}
	}
	if v.s.Level() < state.ReassignLevel {
		return refuse(statepb.Code_NO_AUTH, "%s: partition reassignment requires feature level %d: upgrade all nodes, then run `barnabas cluster level`", w.Path, state.ReassignLevel)
	}
	slices.SortFunc(cmd.Reassignments, func(a, b *statepb.Reassignment) int { return bytes.Compare(a.TopicId, b.TopicId) })
	plan := command(&statepb.Command{Level: state.ReassignLevel, Body: &statepb.Command_ReassignPartitions{ReassignPartitions: cmd}})
	plan.Path = w.Path
	return plan
}

// planPreferred makes the first replica of each partition the leader where it is live and in sync.
func (v View) planPreferred(w Write, doc adminDoc) Plan {
	elect := &statepb.ElectLeaders{}
	for _, want := range doc.Partitions {
		t, ok := v.s.Topic(want.Topic)
		if !ok {
			continue
		}
		row, ok := v.s.Partition(want.Topic, want.Partition)
		if !ok || row.Leader == row.Replicas[0] || !slices.Contains(row.ISR, row.Replicas[0]) {
			continue
		}
		if b, ok := v.s.Broker(row.Replicas[0]); !ok || b.Liveness != state.Live {
			continue
		}
		elect.Elections = append(elect.Elections, &statepb.Election{TopicId: t.ID[:], Partition: want.Partition,
			PartitionEpoch: int32(row.Epoch), Leader: int32(row.Replicas[0])})
	}
	if len(elect.Elections) == 0 {
		return Plan{Path: w.Path}
	}
	plan := command(&statepb.Command{Body: &statepb.Command_ElectLeaders{ElectLeaders: elect}})
	plan.Path = w.Path
	return plan
}
