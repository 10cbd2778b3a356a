package admin_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/console"
)

// In the texts of this file, ~ stands for a backtick.
const apiIntroduction = `# Admin HTTP API

Generated from the registered routes by ~make generate~. Do not edit.

Every node serves this API on ~admin.port~ (default 8080). Responses are JSON unless noted; errors have the form ~{"error": "..."}~. Two kinds also have a ~code~: ~unavailable~ if a backup or mirror request finds no controller, and ~already-initialized~.
A request whose ~Barnabas-Cluster~ header names another cluster ID fails with 409.

    curl 'localhost:8080/healthz?verbose'
    curl -u admin -X POST localhost:8080/v1/cluster/token

## Authentication and authorization

Clients authenticate with HTTP Basic or a TLS client certificate. Missing or invalid credentials return 401, a missing permission 403.
A local request comes from a program on the node's host, without a proxy.

| Access | No authentication | Authentication only | With an authorizer |
|---|---|---|---|
| public | anyone | anyone | anyone |
| metrics | anyone | anyone | Describe on the cluster |
| describe | anyone | authenticated users | Describe on the cluster |
| alter | local requests | authenticated local requests | Alter on the cluster; anonymous requests must be local |
| local | local requests | local requests | local requests |

Where Kafka clients must authenticate, an anonymous request from another host also [learns no name that an ACL hides](../guide/security.md#the-admin-port).

## Endpoints

| Route | Access | Description |
|---|---|---|
`

const apiPages = `
## Web console

These routes serve HTML and downloads with the permissions of the user. ~barnabas.console=false~ disables them, ~/v1/checkup~ and the four routes that list changes, clients and unused topics.
The forms under ~/change/~ also accept POST, subject to ~barnabas.console.changes~.
By default, [anonymous requests must come from the node's host](../guide/security.md#the-web-console).

`

var endpoints = []struct{ pattern, access, description string }{
	{"GET /livez", "public", "Liveness probe. Always 200 with ~alive~."},
	{"GET /readyz", "public", "Readiness probe: 200 if the node serves clients, otherwise 503. Returns ~ready~ and ~reasons~ (~name~, ~detail~, and ~subject~ for a failed replica or an unknown directory). " +
		"~?insync~ also requires all its replicas to be writable and in sync (on a demoted broker, up to date), every live node to reach it, and any pending promotion to voter to be complete, for rolling restarts and replacements."},
	{"GET /healthz", "public", "200 if the node has no known problem, otherwise 503. Returns ~healthy~; ~?verbose~ adds ~reasons~."},
	{"GET /metrics", "metrics", "Metrics in Prometheus format. Includes per-partition series up to ~barnabas.metrics.max.partitions~ partitions; " +
		"~?partitions=true~ or ~false~ overrides that."},
	{"GET /v1/status", "describe", "The node's view: ~clusterId~, ~directory~, ~broker~, ~epoch~, ~version~, ~controller~, ~raftLeader~, ~raftTerm~, ~appliedIndex~, ~level~, ~members~, ~brokers~, ~logs~."},
	{"GET /v1/checkup", "describe", "Runs the checks of ~barnabas cluster doctor~, including a no-op metadata write; takes up to 13 s. Returns ~brokers~, ~topics~, " +
		"~metadataWrite~ (~committed~ or ~failed~), ~backup~ (with an object store) and ~found~ (~where~, ~what~, ~mood~). ~mood~ is ~bad~ (error), ~care~ (warning) or ~note~. The status is 200 even with findings."},
	{"GET /v1/groups/{group}/rebalances", "describe, on the group", "Returns ~group~, ~generation~ and the recent ~rebalances~ with their causes and ~moved~ partitions, oldest first. In a mixed group, each of those concerns one kind of member; ~events~ has the same fields, with one entry for each change of the whole group. With ZooKeeper-based members, ~assignment~ has the ~mode~ and its ~reason~. With ~?lag=true~, the node first measures the group for up to 12 s, and ~lag~ has the [result](../guide/troubleshooting.md#a-group-lags). 404 for an unknown group."},
	{"GET /v1/clients", "describe", "Returns the ~clients~ of ~barnabas cluster clients~; ~?legacy=true~ selects those that need old protocols. " +
		"Like the next two, it takes ~?since=~ (such as ~168h~), and returns ~watchedSince~, ~complete~ and the state of the ~brokers~."},
	{"GET /v1/topics/clients", "describe", "Returns the producers and consumers of each ~?topic=~, or of all topics, in ~clients~. " +
		"~?weakAcks=true~ selects producers with ~acks=0~ or ~1~. 404 for an unknown topic."},
	{"GET /v1/topics/unused", "describe", "Returns the ~unused~ topics, and those whose use is ~unknown~, each with ~topic~ and ~notes~."},
	{"GET /v1/cluster/changes", "as the web console", "Returns the [history of changes](../guide/changes.md#json) in ~changes~, newest first. " +
		"The filters are ~?since=~, ~?until=~, ~?principal=~, ~?resource=~ and ~?limit=~. 400 for an invalid one."},
	{"POST /v1/cluster/init", "local", "Initializes a cluster on an empty node. An optional JSON body with ~user~ and ~password~ creates the first SCRAM user, also in an existing cluster to which no client can authenticate. " +
		"Returns ~clusterId~, ~join~, ~token~ and, if the node is not ready yet, ~unready~. 400 for an invalid body, 409 on failure."},
	{"POST /v1/cluster/token", "alter", "Creates a join token that is valid for an hour. ~?for=~ takes the broker or directory ID of a rejoining node. Returns ~join~ (the address), ~token~ and ~config~ (this node's configuration file). 409 on failure."},
	{"POST /v1/cluster/certify", "alter", "Rotates the certificate authority and all node certificates. Returns the offline nodes in ~away~. 409 on failure."},
	{"GET /v1/cluster/level", "describe", "Returns what raising the feature level would do to groups: whether it ~separatesSides~ by default, " +
		"the ~separatedGroups~, and the ~mixedGroups~ that keep their shared sides."},
	{"POST /v1/cluster/level", "alter", "Irreversibly raises the feature level to ~?level=~, by default the highest that all running nodes support. Returns ~level~. 400 for an invalid number, 409 on failure."},
	{"GET /v1/cluster/backup", "alter", "Downloads a binary metadata backup, which contains password hashes. 503 on failure."},
	{"GET /v1/cluster/retention", "describe", "Returns ~paused~, the ~topics~ from which retention or compaction would remove records now, and the ~deleted~ topics. 503 without a quorum."},
	{"POST /v1/cluster/cleanup", "alter", "Deletes unused objects. The body has ~kind~, ~match~, ~idleMs~ and ~dryRun~, as in ~barnabas cluster cleanup~. " +
		"Returns ~deleted~, ~kept~ and ~examples~. Repeat it while ~more~ is true. 400 for an invalid body, 409 on failure."},
	{"POST /v1/cluster/retention/resume", "alter", "Resumes retention after a recovery and returns the same report. 409 while partitions are unavailable, unless ~?force=true~."},
	{"GET /v1/topics/deleted", "describe", "Returns the ~topics~ within their delete delay: ~name~, ~id~, ~partitions~, ~deleted~, ~expires~, ~complete~."},
	{"POST /v1/topics/repair", "alter", "Repairs the partition in the JSON body (~topic~, ~partition~; optionally ~force~). With ~dryRun~ it returns the offsets to give up, ~drop~ and ~lost~, which the actual request must repeat. 400 for an invalid body, 409 on failure."},
	{"POST /v1/topics/undelete", "alter", "Restores the topic in the JSON body (~name~; optionally ~id~, ~dryRun~ and ~replace~, which also needs Delete on the topic). Returns the numbers of ~partitions~ and ~offsets~. 400 for an invalid body, 409 on failure."},
	{"GET /v1/backups", "describe", "Returns the recovery ~points~ in the object store (~name~, ~time~, ~generation~, ~partial~) and the ~status~. 409 on failure, 503 without a controller."},
	{"GET /v1/backups/status", "describe", "Returns the backup's ~state~, ~url~, ~ageSeconds~ and ~lastError~, without contacting the store."},
	{"GET /v1/backups/progress", "describe", "Returns ~restore~ with the ~pendingPartitions~, ~pendingBytes~ and ~errors~ of the cluster restore, or of one ~?topic=~. 409 on failure, 503 without a controller."},
	{"POST /v1/backups/{action}", "alter", "Runs a [backup action](#backup-actions). 400 for an invalid body, 409 on failure, 503 without a controller."},
	{"GET /v1/mirrors", "describe", "Returns ~mirrors~, as ~barnabas mirror list -o json~ prints them. 503 without a controller."},
	{"GET /v1/mirrors/{name}", "describe", "Returns ~mirrors~ with one mirror and its ~partitions~. 409 for an unknown name."},
	{"POST /v1/mirrors/{name}/{action}", "alter", "Runs a [mirror action](#mirror-actions). 400 for an invalid body, 409 on failure, 503 without a controller."},
	{"GET /commands", "public", "Lists the ZooKeeper AdminServer commands, as HTML."},
	{"GET /commands/{name}", "describe", "Runs a ZooKeeper AdminServer command. ~ruok~, ~isro~, ~mntr~, ~srvr~ and their long names are public. Commands that reset statistics need alter."},
	{"GET /debug/pprof/", "alter", "Go runtime profiles, such as ~heap~ and ~goroutine~, in pprof format."},
	{"GET /debug/pprof/profile", "alter", "CPU profile over ~?seconds=~ (default 30), in pprof format."},
	{"GET /assets/", "public", "Static files of the web console."},
}

func TestGeneratedReferenceAdminAPI(t *testing.T) {
	web := console.New(nil, false, nil)
	routes := admin.New(admin.Config{Pages: web, ZooKeeper: struct{ admin.ZooKeeper }{}}).Patterns()
	page := apiIntroduction
	for _, e := range endpoints {
		i := slices.Index(routes, e.pattern)
		if i < 0 {
			t.Fatalf("%s is documented but not served", e.pattern)
		}
		routes = slices.Delete(routes, i, i+1)
		page += fmt.Sprintf("| ~%s~ | %s | %s |\n", e.pattern, e.access, e.description)
	}
	page += describeBodies(t) + apiPages
	slices.Sort(routes)
	for _, route := range routes {
		if strings.Contains(route, " /v1/") || web.Pages()[route] == nil && web.Changes()[route] == nil {
			t.Errorf("%s is served but not documented: add it to endpoints", route)
		} else if path, ok := strings.CutPrefix(route, "GET "); ok {
			page += fmt.Sprintf("- ~%s~\n", strings.TrimSuffix(path, "{$}"))
		}
	}
	testtool.Generated(t, "docs/reference/admin-api.md", strings.ReplaceAll(page, "~", "`"))
}
