package admin_test

import (
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/interop/clientauth"
)

// bodyPart is a part of the page's sections on bodies. If it describes an object, its text has exactly the
// JSON names of that type as plain words in backticks, except for the omitted ones.
type bodyPart struct {
	object  any
	omitted []string // fields that only the nodes use, and that are not promised
	text    string
}

// As in the rest of the page, ~ stands for a backtick.
var bodies = []bodyPart{
	{text: `
## Backup actions

~POST /v1/backups/{action}~ takes a JSON object, or an empty body. A field that the action does not take is an error.
A request lasts at most 3 minutes, and can be repeated after status 503.

    curl -X POST localhost:8080/v1/backups/restore-topic -d '{"topic": "orders", "as": "orders-old", "dryRun": true}'

| Action | Does | Takes | Returns |
|---|---|---|---|
| ~create~ | Writes a recovery point | Nothing | ~point~, or ~pending~ |
| ~verify~ | Checks a part of a recovery point | ~point~ or ~at~; ~repair~, ~cursor~ | ~point~, ~verification~ |
| ~release~ | Lets a point expire that is kept because it has records that the cluster lost | ~point~ (required), ~dryRun~ | Nothing |
| ~take-over~ | Makes this cluster the owner of its backup again, and restores nothing | ~force~ | Nothing |
| ~restore-cluster~ | Starts to restore the cluster | Either ~takeOver~ or ~drill~ (required); ~point~ or ~at~; ~force~, ~skipCorrupt~, ~dryRun~ | ~restore~ |
| ~restore-topic~ | Starts to restore a topic | ~topic~ (required); ~point~ or ~at~; ~as~, ~withOffsets~, ~skipCorrupt~, ~dryRun~ | ~restore~ |

A restore continues after the response. Follow it with ~GET /v1/backups/progress~.
`},
	{object: backupapi.Request{}, text: `
| Field of the request | Type | Meaning |
|---|---|---|
| ~point~ | string | The name of a recovery point. Without this field and ~at~, the newest complete point is used |
| ~at~ | RFC 3339 time | Selects the newest complete point that is not later |
| ~topic~ | string | The topic's name in the recovery point |
| ~as~ | string | A new name for the restored topic |
| ~withOffsets~ | boolean | With ~as~, existing groups get offsets in the restored topic too |
| ~takeOver~ | boolean | Replace the original cluster, and become the owner of its backup |
| ~drill~ | boolean | Leave the original cluster undisturbed, and never write to the object store |
| ~force~ | boolean | Take the backup over even if its owner is running. It cannot be combined with ~drill~ |
| ~skipCorrupt~ | boolean | Give up the records of corrupt and missing blocks |
| ~repair~ | boolean | Upload the partitions that have problems again |
| ~cursor~ | string | Continue the verification where the previous response ended |
| ~dryRun~ | boolean | Report what would happen, and change nothing |

The responses of all backup routes consist of these objects. A field that is empty, zero or false may be absent.

| Object | Fields |
|---|---|
`},
	{object: backupapi.Response{}, text: "| Response | ~point~ is a recovery point, and ~points~ lists them, oldest first. " +
		"~status~, ~verification~ and ~restore~ are the objects below. If ~pending~ is true, uploads remain, so repeat the request. ~warnings~ is a list of texts |\n"},
	{object: backupapi.Point{}, text: "| Recovery point | ~name~, ~time~, and the ~generation~, which each take-over raises. " +
		"~partial~ is true if some partitions end earlier than the metadata |\n"},
	{object: backupapi.Status{}, text: `| Status | ~state~ is ~"off"~, ~"starting"~, ~"active"~, ~"foreign"~ (the backup is another cluster's), ~"superseded"~ (another cluster has taken it over) or ~"drill"~. ` +
		"~url~, ~intervalMs~ and ~generation~ describe the backup. ~currentAt~ is the last time at which the newest complete point matched the cluster, and ~ageSeconds~ the time since. " +
		"~partialPartitions~ and ~restoringPartitions~ are counts. ~lastError~ says why the latest attempt failed |\n"},
	{object: backupapi.Verification{}, text: "| Verification | ~partitions~, ~objects~ and ~bytes~ count what this request has checked, and ~problems~ lists what it has found. ~totalPartitions~ counts the partitions of the whole point. " +
		"While there is a ~cursor~, send it in the next request |\n"},
	{object: backupapi.Problem{}, text: `| Problem | ~kind~ is ~"missing"~, ~"corrupt"~ or ~"gap"~. ~key~ names the object, and ~detail~ describes the problem. ` +
		"~topic~ and ~partition~ say whose records it affects; without a topic, it affects the metadata. ~repairing~ is true if the data will be uploaded again |\n"},
	{object: backupapi.Restore{}, text: "| Restore | The plan has the ~point~, the names of the ~topics~, the numbers of ~partitions~ and ~groups~, the ~bytes~ to download for one replica of each partition, and ~dryRun~. " +
		"~attached~ is true if an earlier request started this restore. It is complete when ~pendingPartitions~ is 0, and ~pendingBytes~ estimates the rest. " +
		"~errors~ describes failed downloads, which are retried. ~skipped~ lists the ranges that were given up |\n"},
	{object: backupapi.Skipped{}, text: "| Skipped range | ~topic~, ~partition~, and the ~first~ and ~last~ offset. " +
		"~abortedTransactions~ counts the transactions that were open before the range, and whose outcome is unknown |\n"},
	{text: `
## Mirror actions

~POST /v1/mirrors/{name}/{action}~ takes a JSON object of at most 768 KiB, or an empty body. Every action takes ~dryRun~.
A request lasts at most 3 minutes, and can be repeated after status 503. An invalid value, like any other failure, returns 409.

    curl -X POST localhost:8080/v1/mirrors/east/create -d '{"settings": {"from": "east1:9092", "topics": "orders,logs-.*"}}'

| Action | Does | Takes |
|---|---|---|
| ~create~ | Starts a mirror | ~settings~ with at least ~from~; ~credentials~ |
| ~alter~ | Changes the given settings, and keeps the others | ~settings~, ~credentials~, ~forgetLateWrites~. If credentials are stored, ~from~ needs them again |
| ~pause~ | Stops copying | Nothing |
| ~resume~ | Continues copying | ~resync~, and with it ~topics~ |
| ~move-group~ | Makes one attempt to move the offsets of a stopped group. It has succeeded unless ~waiting~ lists obstacles | ~group~ (required), ~back~ |
| ~promote~ | Makes one attempt to make the copies writable in a planned switch. It has succeeded unless ~waiting~ lists obstacles | ~quietMs~ (required), ~topics~ |
| ~failover~ | Makes the copies writable without the source | ~topics~, ~asIs~ |
| ~delete~ | Deletes the mirror and its credentials, but no topic | ~forgetLateWrites~ |

*Patterns* are regular expressions that match whole names, separated by commas in one string.
`},
	{object: mirrorapi.Request{}, text: `
| Field of the request | Type | Meaning |
|---|---|---|
| ~settings~, ~credentials~ | object | See the next two tables |
| ~topics~ | patterns | The topics to act on, by default all of the mirror's |
| ~resync~ | boolean | Realign stopped partitions with the source |
| ~quietMs~ | integer | How long the source must be unchanged, from 1 to 60000. Choose more than the consumers' commit interval |
| ~asIs~ | boolean | Keep everything that was copied, instead of returning to the checkpoint |
| ~group~ | string | The group to move |
| ~back~ | boolean | Move it to the source instead. The mirror must forward |
| ~forgetLateWrites~ | boolean | Dismiss the records that have reached the source since a promotion |
| ~dryRun~ | boolean | Report what would happen, and change nothing |
`},
	{object: mirrorapi.Settings{}, text: `
| Field of the settings | Type | Meaning |
|---|---|---|
| ~from~ | string | The source's brokers, as ~host:port,...~ |
| ~zookeeper~ | string | The ZooKeeper of a Kafka source, as ~host:port,...[/chroot]~ |
| ~topics~, ~excludeTopics~ | patterns | The topics to copy, initially all but internal ones, and those to leave out |
| ~groups~, ~excludeGroups~ | patterns | The groups whose offsets are copied, initially all, and those to leave out |
| ~acls~ | boolean | Copy the ACLs of these topics and groups, and of transactional IDs |
| ~bytesPerSecond~ | integer | The rate limit of the whole mirror, or 0 for none |
| ~replicationFactor~ | integer | The replication factor of new topics, or 0 for this cluster's default |
| ~failback~ | boolean | Make local topics that were failed over to the source read-only, and copy only the difference |
| ~forward~ | boolean | Accept producers before the promotion, and write their records to the source |
`},
	{object: clientauth.Bundle{}, text: `
| Field of the credentials | Type | Meaning |
|---|---|---|
| ~settings~ | object of strings | The Kafka client properties for the source, such as ~security.protocol~ and ~sasl.jaas.config~. Send them only over TLS or from the node's host |
| ~files~ | object of Base64 strings | The contents of the files that those properties name, under the keys ~"keystore"~, ~"truststore"~, ~"keytab"~ and ~"token"~. The node does not read them from its own disk |
| ~references~ | boolean | Resolve ~${...}~ in the properties with each node's ~config.providers~ |

The responses of all mirror routes consist of these objects. A field that is empty or false may be absent, and an unknown number is -1.

| Object | Fields |
|---|---|
`},
	{object: mirrorapi.Response{}, text: "| Response | ~mirrors~ is the result of a GET. An action returns the names of the ~topics~ that it applies to, the state of their ~partitions~ before it, and ~dryRun~. " +
		"~waiting~ and ~warnings~ are lists of texts. A failover returns the ~checkpoint~ to which it went back, and the ranges that it has ~setAside~ |\n"},
	{object: mirrorapi.Mirror{}, text: `| Mirror | ~name~, ~settings~, and the ID of the ~sourceCluster~. ~state~ is ~"mirroring"~, ~"paused"~, ~"degraded"~ or ~"promoted"~. ` +
		"~topics~ and ~groups~ are counts, and ~promoted~ names the topics that have become writable. ~lagRecords~ and ~lagSeconds~ give the lag, and ~syncSeconds~ the time since offsets were copied. " +
		"~checkpoint~ is where a failover would return to. ~problems~ and ~notes~ are lists of texts. ~partitions~, ~setAside~, ~lateWrites~ and ~moves~ list the objects below |\n"},
	{object: mirrorapi.Partition{}, omitted: []string{"start", "compactedTo", "transactional", "unverified", "retaining", "rolledBack", "growth", "sizeLimit", "forwarding"},
		text: "| Partition | ~topic~, ~partition~, its [~state~](../guide/mirroring.md#faults) and, if it has stopped, the ~reason~. ~end~ and ~sourceEnd~ are the end offsets of the copy and the source, and ~lagRecords~ their difference. " +
			"~lagSeconds~ is the time since the copy last had everything, and ~contactSeconds~ the time since the source last responded. ~openTransactions~ is a count. Other fields are internal |\n"},
	{object: mirrorapi.LateWrites{}, text: "| Late writes | ~topic~ and ~partition~. The source's offsets from ~from~ to before ~to~ were written after the promotion |\n"},
	{object: mirrorapi.Move{}, text: "| Move | A ~topic~ of a mirror that forwards. ~directSeconds~ and ~forwardedSeconds~ are the times since a producer wrote to the source itself, and through this cluster. " +
		"~groupsAtSource~ and ~groupsHere~ name the groups with members on each side |\n"},
	{object: mirrorapi.Checkpoint{}, text: "| Checkpoint | Its ~time~. ~exact~ is true if offsets and partitions include the same transactions; otherwise offsets may be earlier |\n"},
	{object: mirrorapi.SetAside{}, text: "| Range that was set aside | ~topic~, ~partition~ and the number of ~records~, whose offsets begin at ~from~ and end before ~to~. " +
		"~broker~, ~file~ and ~time~ say where and when they were saved |\n"},
}

var fieldName = regexp.MustCompile(`~(\w+)~`)

// describeBodies returns the sections on bodies, and fails the test where they disagree with the Go types.
func describeBodies(t *testing.T) string {
	t.Helper()
	var page strings.Builder
	for _, part := range bodies {
		page.WriteString(part.text)
		if part.object == nil {
			continue
		}
		named := map[string]bool{}
		for _, name := range part.omitted {
			named[name] = true
		}
		for _, m := range fieldName.FindAllStringSubmatch(part.text, -1) {
			named[m[1]] = true
		}
		if got, want := slices.Sorted(maps.Keys(named)), jsonNames(part.object); !slices.Equal(got, want) {
			t.Errorf("the description of %T has the fields\n%q\nbut the type has\n%q", part.object, got, want)
		}
	}
	return page.String()
}

// jsonNames returns the sorted JSON names of a struct's fields, including those of embedded structs.
func jsonNames(object any) (names []string) {
	for _, field := range reflect.VisibleFields(reflect.TypeOf(object)) {
		if !field.Anonymous {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
