package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file names the clients that a rollback to Kafka would force to restart. A dry run first lists only kinds of
// client library in RollbackReport.Restart. The running cluster knows which clients use them, and is asked at an
// admin port.

// ClientLister returns the clients of a cluster, from any of its admin ports.
type ClientLister func(ctx context.Context, clusterID string, adminPorts []string) (*topicuse.Clients, error)

const (
	// listClientsTimeout allows a node to wait 2 s for a silent peer.
	listClientsTimeout = 4 * time.Second
	// runningClientAge is how long a running client may stay disconnected. Libraries refresh their metadata
	// every five minutes by default.
	runningClientAge = 15 * time.Minute
	// maxNamedClients limits the clients in one line of the report.
	maxNamedClients = 100
)

// adminPorts returns the addresses of the nodes' admin ports. This host's is also given as localhost, to which
// a password may be sent without TLS.
func adminPorts(view *state.View, self id.BrokerID) (addresses []string) {
	for _, b := range view.RegisteredBrokers() {
		if b.Admin.Port <= 0 {
			continue
		}
		if b.ID == self {
			addresses = append(addresses, joinAddress("localhost", int(b.Admin.Port)))
		}
		addresses = append(addresses, joinAddress(b.Admin.Host, int(b.Admin.Port)))
	}
	return addresses
}

// NameClients replaces the kinds of library in a dry run's report with the clients that use them. If the
// cluster's list is missing or incomplete, the kinds stay and a warning says why.
func (r *RollbackReport) NameClients(ctx context.Context, list ClientLister) {
	kinds := kafkameta.LibraryRestarts(r.Release)
	if !slices.Contains(r.Restart, kinds[0].Kind) { // the dry run has ended before it planned the restarts
		return
	}
	ctx, cancel := context.WithTimeout(ctx, listClientsTimeout)
	defer cancel()
	known, err := list(ctx, r.clusterID, r.adminPorts)
	if err != nil {
		r.Findings.warn("", "no node has listed its clients, so only the kinds of library that need a restart are given: %v", err)
		return
	}
	if known.Complete {
		r.Restart = slices.DeleteFunc(r.Restart, func(line string) bool {
			return slices.ContainsFunc(kinds, func(k kafkameta.LibraryRestart) bool { return k.Kind == line })
		})
	} else {
		r.Findings.warn("", "some clients may not be named, so the kinds of library that need a restart are given too. %s",
			strings.Join(known.Gaps(), " "))
	}
	name := func(advice string, affected func(*topicuse.Client) bool) {
		if names := clientNames(known.Clients, affected); names != "" {
			r.Restart = append(r.Restart, advice+": "+names)
		}
	}
	isRunning := func(c *topicuse.Client) bool { return time.Since(c.LastSeen) < runningClientAge }
	for _, k := range kinds {
		name(k.Clients, func(c *topicuse.Client) bool {
			mayMatter := k.Lasting || isRunning(c)
			return mayMatter && k.Matches(c.Library)
		})
	}
	if slices.Contains(r.Restart, kafkameta.RestartZooKeeperClients) {
		name("the ZooKeeper clients are", func(c *topicuse.Client) bool { return isRunning(c) && strings.Contains(c.Needs, "ZooKeeper") })
	}
	// A client that sends requests that Kafka 4 has removed has not adopted barnabas's versions.
	name(fmt.Sprintf("these clients of unknown libraries, if they keep the API versions they learned from barnabas or need a newer broker than %s",
		r.Release), func(c *topicuse.Client) bool {
		return isRunning(c) && c.Needs == "" && !kafkameta.IsKnownLibrary(c.Library)
	})
}

// clientNames lists the affected applications. It quotes their names, which are untrusted text.
func clientNames(clients []topicuse.Client, affected func(*topicuse.Client) bool) string {
	var names []string
	for i := range clients {
		c := &clients[i]
		if c.Tool || !affected(c) {
			continue
		}
		name := fmt.Sprintf("%q at %s", c.Client, c.Host)
		if c.Library != "" {
			name += fmt.Sprintf(" (%q)", c.Library)
		}
		names = append(names, name)
	}
	if more := len(names) - maxNamedClients; more > 0 {
		names = append(names[:maxNamedClients], fmt.Sprintf("and %d more that `barnabas cluster clients` lists", more))
	}
	return strings.Join(names, ", ")
}
