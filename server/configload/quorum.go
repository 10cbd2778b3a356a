package configload

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

// With --init, a KRaft quorum setting is translated into barnabas.voters on the controllers and
// barnabas.join on the other nodes. A node that has lost its data is therefore detected as with those keys
// (package membership).
//
// In this file, a controller is a node of the KRaft quorum, and the founder is the only one of its quorum.
// The receiver rc holds the merged, unvalidated settings, and rc.dirInfo the identity stored in the data directory.
// rc.dirInfo.Directory is empty if the directory is new.

const (
	votersKey    = "controller.quorum.voters"
	bootstrapKey = "controller.quorum.bootstrap.servers"
	// derivedPrefix starts the ID of a data directory that was created from the quorum setting. The
	// translation applies to no other existing directory, because it would change its identity and address.
	derivedPrefix = "kraft-"
)

var kafkaClusterID = lazyregexp.New(`^[A-Za-z0-9_-]{22}$`)

// quorum is a parsed KRaft quorum setting.
type quorum struct {
	voters []config.Voter
	self   int // index into voters, or -1
}

// quorumKey returns the key that describes a KRaft quorum, or "".
func (rc *rawConfig) quorumKey() string {
	for _, key := range []string{votersKey, bootstrapKey} {
		if len(rc.items(key)) > 0 {
			return key
		}
	}
	return ""
}

// overridesQuorum reports whether barnabas's own keys replace the KRaft setting. Adding
// barnabas.join to a node that was created from that setting must not move its cluster port.
func (rc *rawConfig) overridesQuorum() bool {
	createdFromQuorum := strings.HasPrefix(string(rc.dirInfo.Directory), derivedPrefix)
	return rc.get("barnabas.voters") != "" || rc.get("barnabas.join") != "" && !createdFromQuorum
}

// isControllerListener reports whether an entry that starts with NAME: belongs to a controller listener.
func (rc *rawConfig) isControllerListener(entry string) bool {
	name, _, _ := strings.Cut(entry, ":")
	return slices.ContainsFunc(rc.items("controller.listener.names"), func(n string) bool { return strings.EqualFold(n, name) })
}

// ofController returns the controller listener's address or protocol from a list setting, or "".
func (rc *rawConfig) ofController(key string) string {
	for _, entry := range rc.items(key) {
		if rc.isControllerListener(entry) {
			_, value, _ := strings.Cut(entry, ":")
			return strings.TrimSpace(strings.TrimPrefix(value, "//"))
		}
	}
	return ""
}

// isOwnController reports whether host:port is this node's controller listener.
func (rc *rawConfig) isOwnController(c config.Config, host, port string) bool {
	if net.JoinHostPort(host, port) == rc.ofController("advertised.listeners") {
		return true
	}
	boundHost, boundPort, err := net.SplitHostPort(rc.ofController("listeners"))
	if err != nil || port != boundPort {
		return false
	}
	if ip, bound := net.ParseIP(host), net.ParseIP(boundHost); ip != nil && bound != nil && !bound.IsUnspecified() {
		return ip.Equal(bound)
	}
	hostname, _ := os.Hostname() // without it, the other names still apply
	return host == boundHost || host == hostname || host == "localhost" || net.ParseIP(host).IsLoopback() ||
		slices.ContainsFunc(c.Advertised, func(l config.Listener) bool { return l.Host == host })
}

func (rc *rawConfig) parseQuorum(c config.Config) (quorum, error) {
	key := rc.quorumKey()
	q := quorum{self: -1}
	if key == votersKey && c.NodeID == id.NoBroker {
		return q, fmt.Errorf("%s needs node.id", key)
	}
	for i, entry := range slices.Sorted(slices.Values(rc.items(key))) { // the same order on all nodes
		name := digest(entry) // an entry of bootstrapKey has no node ID
		addr := entry
		own := false // the entry is this node
		if key == votersKey {
			name, addr, _ = strings.Cut(entry, "@")
			n, err := strconv.ParseUint(name, 10, 31)
			if err != nil {
				return q, fmt.Errorf("%s: %q is not ID@host:port", key, entry)
			}
			own = id.BrokerID(n) == c.NodeID
		}
		host, port, err := net.SplitHostPort(addr)
		if _, badPort := strconv.ParseUint(port, 10, 16); err != nil || badPort != nil {
			return q, fmt.Errorf("%s: %q does not end in host:port", key, entry)
		}
		own = own || key == bootstrapKey && rc.isOwnController(c, host, port)
		v := config.Voter{Directory: id.DirectoryID(derivedPrefix + name), Address: addr}
		repeatsSelf := own && q.self >= 0
		conflicts := func(o config.Voter) bool { return o.Directory == v.Directory || o.Address == addr }
		if repeatsSelf || slices.ContainsFunc(q.voters, conflicts) {
			return q, fmt.Errorf("%s: %q repeats the node or address of another entry", key, entry)
		}
		q.voters = append(q.voters, v)
		if own {
			q.self = i
		}
	}
	return q, nil
}

// digest returns 22 characters, the length of a cluster ID, that identify text.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:11])
}

// clusterID returns the ID that Kafka's images format the storage with, or else one that all nodes
// derive alike.
func (q quorum) clusterID(environ []string) string {
	given := cmp.Or(getenv(environ, "CLUSTER_ID"), getenv(environ, "KAFKA_CLUSTER_ID"), getenv(environ, "KAFKA_KRAFT_CLUSTER_ID"))
	if kafkaClusterID.MatchString(given) {
		return given
	}
	if given == "" {
		for _, v := range q.voters {
			given += v.Address + ","
		}
	}
	return digest(given)
}

// applyQuorum configures c from the KRaft quorum setting. It reports whether this node is the only
// controller, which initializes the cluster as a single node does. The first case that matches applies:
//   - The stored or configured directory ID lacks derivedPrefix: c is unchanged.
//   - The founder is new, is also a broker and has no cluster secret: it runs as an ordinary single node.
//   - Any other founder keeps its directory ID, or gets a random one.
//   - One of several controllers is new, or has the ID derived from its entry: it is an initial voter.
//   - A broker, or a controller with another ID, joins through the other controllers.
func (rc *rawConfig) applyQuorum(c *config.Config, environ []string) (founder bool, err error) {
	key := rc.quorumKey()
	q, err := rc.parseQuorum(*c)
	founder = err == nil && len(q.voters) == 1 && q.self == 0
	dir := cmp.Or(rc.dirInfo.Directory, c.DirectoryID)
	hasOwnIdentity := dir != "" && !strings.HasPrefix(string(dir), derivedPrefix)
	if hasOwnIdentity {
		// The setting does not apply, so an error in it must not stop the node. founder is then false, which
		// keeps --init from creating a cluster.
		return founder, nil
	}
	if err != nil {
		return false, err
	}
	c.Notes = slices.DeleteFunc(c.Notes, func(n config.Note) bool { return n.Key == key })
	isNew := rc.dirInfo.Directory == ""
	if founder && isNew && !c.ControllerOnly && c.Secret == "" {
		return true, nil // nothing suggests other nodes, so it issues certificates as usual
	}
	cannotAuthenticate := c.Secret == "" && c.Certificate == "" && c.Token == ""
	if cannotAuthenticate && isNew {
		if protocol := rc.securedProtocol(*c); protocol != "" {
			return false, fmt.Errorf("%s: the nodes are configured to communicate over %s, but their cluster ports would be unauthenticated: "+
				"set barnabas.cluster.secret (BARNABAS_CLUSTER_SECRET) to the same output of `openssl rand -hex 16` on every node before its first start",
				key, protocol)
		}
		if len(q.voters) == 1 && !founder {
			c.Notes = append(c.Notes, config.Note{
				Key: key,
				Why: "if the only controller is also a broker, this node can join only if all nodes first start with the same barnabas.cluster.secret",
			})
		}
	}
	rc.placeClusterPort(c, q)
	// A sole controller has nobody to ask whether it lost its data, so its IDs must never repeat.
	c.DirectoryID = cmp.Or(rc.dirInfo.Directory, id.DirectoryID(derivedPrefix+rand.Text()))
	if len(q.voters) > 1 {
		c.ClusterID = cmp.Or(c.ClusterID, rc.dirInfo.ClusterID, q.clusterID(environ))
		c.Notes = slices.DeleteFunc(c.Notes, func(n config.Note) bool {
			return n.Key == "KAFKA_CLUSTER_ID" || n.Key == "KAFKA_KRAFT_CLUSTER_ID"
		})
	}
	switch {
	case founder:
		c.InitWithoutCertificates = c.ControllerOnly // the brokers have no join token
	case q.self >= 0 && (isNew || rc.dirInfo.Directory == q.voters[q.self].Directory):
		c.DirectoryID = q.voters[q.self].Directory
		c.Voters = q.voters
	default: // a broker, or the replacement of a controller
		for i, v := range q.voters {
			if i != q.self {
				c.Join = append(c.Join, v.Address)
			}
		}
	}
	return founder, nil
}

// interBroker returns the inter-broker listener among listeners, or else the first.
func interBroker(c config.Config, listeners []config.Listener) config.Listener {
	return listeners[max(0, slices.IndexFunc(listeners, func(l config.Listener) bool { return l.Name == c.InterBrokerListener }))]
}

// securedProtocol returns the protocol with which Kafka would protect traffic between nodes, or "".
func (rc *rawConfig) securedProtocol(c config.Config) string {
	for _, protocol := range []string{
		rc.ofController("listener.security.protocol.map"),
		rc.get("security.inter.broker.protocol"),
		interBroker(c, c.Listeners).Protocol,
	} {
		if protocol != "" && !strings.EqualFold(protocol, "PLAINTEXT") {
			return protocol
		}
	}
	return ""
}

// placeClusterPort puts the cluster port where other nodes reach it: at a controller's address in
// the quorum, or on the host of a broker's inter-broker listener.
// Like Kafka, it first makes PLAINTEXT the inter-broker listener if that exists and no other is named.
//
// The bound address is the first of: cluster.listener, the controller listener, the inter-broker listener's
// host. The advertised one is the first of: cluster.advertised.listener, the node's entry in the quorum, what
// follows from cluster.listener, the controller listener, the inter-broker listener's advertised host.
func (rc *rawConfig) placeClusterPort(c *config.Config, q quorum) {
	if rc.get("inter.broker.listener.name") == "" &&
		slices.ContainsFunc(c.Advertised, func(l config.Listener) bool { return l.Name == "PLAINTEXT" }) {
		c.InterBrokerListener = "PLAINTEXT" // Kafka's default
	}
	_, port, _ := net.SplitHostPort(c.ClusterListen) // all these addresses have been validated
	advertised := net.JoinHostPort(interBroker(*c, c.Advertised).Host, port)
	if q.self >= 0 {
		advertised = q.voters[q.self].Address
		_, port, _ = net.SplitHostPort(advertised)
	}
	bound := net.JoinHostPort(interBroker(*c, c.Listeners).Host, port)
	if host, controllerPort, err := net.SplitHostPort(rc.ofController("listeners")); err == nil {
		bound = net.JoinHostPort(host, controllerPort)
		if q.self < 0 { // a controller that joins later
			if host == "" || net.ParseIP(host).IsUnspecified() {
				host, _ = os.Hostname()
			}
			advertised = cmp.Or(rc.ofController("advertised.listeners"), net.JoinHostPort(host, controllerPort))
		}
	}
	if rc.get("cluster.listener") == "" {
		_, boundPort, _ := net.SplitHostPort(bound)
		if rc.get("cluster.port") != "" && rc.get("cluster.port") != boundPort {
			c.Notes = append(c.Notes, config.Note{Key: "cluster.port", Why: "has no effect: the cluster port is the controller's, " + boundPort})
		}
		c.ClusterListen = bound
		c.Notes = slices.DeleteFunc(c.Notes, func(n config.Note) bool { return n.Key == "controller.listener.names" })
	} else if q.self < 0 {
		return // the advertised address follows cluster.listener
	}
	c.ClusterAdvertise = cmp.Or(rc.get("cluster.advertised.listener"), advertised)
}
