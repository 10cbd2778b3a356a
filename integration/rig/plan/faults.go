package plan

import (
	"cmp"
	"strings"
	"time"
)

// Fault defines a kind of event, independently of the program that runs it. Each program adds its
// actions, its weights for random plans and its expectations.
type Fault struct {
	What  string // completes "node 1 ..."
	Scope Scope
	Uses  Resource

	Inject string        // in the syntax of internal/base/faultinject; DELAY stands for the event's delay
	Links  Direction     // the links that it affects
	Effect Effect        // on those links
	Delay  time.Duration // the default of Event.Delay

	Operation   bool // an operator's procedure or a single act, which lasts until it is complete
	Destructive bool // it destroys data, so it begins while all replicas are in sync
	MayExit     bool // the node may exit if the fault affects its first log directory
	Input       bool // it adds records to the topic of an application, and so affects all that consume it
	Alone       bool // it needs an otherwise healthy cluster, and so Event.After
}

// Scope selects what a fault affects.
type Scope int

// The scopes.
const (
	OneNode    Scope = iota // the target
	OtherNodes              // all but the target
	AllNodes
	Application
)

// Resource is what an event needs for itself on a node. It skips a node on which another event has it.
type Resource int

// The resources.
const (
	Nothing Resource = iota
	Process
	Disks
	WallClock
	NameServers
)

// Direction selects links between the target and the other nodes.
type Direction int

// The directions.
const (
	NoLinks Direction = iota
	Inbound
	Outbound
	Both
	WithPeer // both directions between the target and Event.Peer
)

// Effect is what a fault does to a link.
type Effect int

// The effects.
const (
	Drop Effect = iota
	Lag
	DropLarge
	Reject
)

// LargestPacket is the limit of DropLarge in bytes. It lets heartbeats and TLS handshakes pass.
const LargestPacket = 8950

// Faults holds all kinds of events by name.
var Faults = map[string]Fault{
	"kill":            {What: "killed (SIGKILL; unsynced writes may be lost)", Uses: Process},
	"power":           {What: "powered off", Uses: Process},
	"kill-all":        {What: "powered off simultaneously", Scope: AllNodes, Uses: Process},
	"late":            {What: "kept down after a power failure of all nodes", Uses: Process},
	"rack":            {What: "powered off with its rack", Uses: Process},
	"alone":           {What: "isolated and then killed", Uses: Process, Links: Both},
	"restart":         {What: "shut down (SIGTERM)", Uses: Process},
	"restart-stalled": {What: "shut down while a follower's disk stalls", Uses: Process, Alone: true},
	"stop-all":        {What: "shut down one after another", Scope: AllNodes, Uses: Process},
	"stop-together":   {What: "shut down simultaneously", Scope: AllNodes, Uses: Process},
	"upgrade":         {What: "shut down to change its version", Uses: Process, Alone: true},
	"freeze":          {What: "frozen (SIGSTOP)", Uses: Process},

	"kill-app":    {What: "killed (SIGKILL)", Scope: Application, Uses: Process},
	"restart-app": {What: "shut down (SIGTERM)", Scope: Application, Uses: Process},
	"start-app":   {What: "started", Scope: Application, Uses: Process, Operation: true},
	"freeze-app":  {What: "frozen (SIGSTOP)", Scope: Application, Uses: Process},

	"cut-app":               {What: "cut off from the brokers and ZooKeeper", Scope: Application},
	"cut-app-brokers":       {What: "cut off from the brokers", Scope: Application},
	"cut-app-zookeeper":     {What: "cut off from ZooKeeper", Scope: Application},
	"delay-app":             {What: "with latency on its connections", Scope: Application, Effect: Lag, Delay: 500 * time.Millisecond},
	"lose-produce-response": {What: "with its Produce responses lost", Scope: Application},
	"fail-commit":           {What: "with its commits failing", Scope: Application},
	"lose-commit-response":  {What: "with its commit responses lost", Scope: Application},
	"rebalance":             {What: "forced to rebalance", Scope: Application},
	"expire-session":        {What: "with its session expired", Scope: Application, Operation: true},

	"duplicate":        {What: "sent duplicate records", Scope: Application, Operation: true, Input: true},
	"poison":           {What: "sent poison records", Scope: Application, Operation: true, Input: true},
	"poison-empty":     {What: "sent empty records", Scope: Application, Operation: true, Input: true},
	"poison-null":      {What: "sent null records", Scope: Application, Operation: true, Input: true},
	"poison-utf8":      {What: "sent invalid UTF-8", Scope: Application, Operation: true, Input: true},
	"poison-truncated": {What: "sent truncated records", Scope: Application, Operation: true, Input: true},
	"poison-large":     {What: "sent very large records", Scope: Application, Operation: true, Input: true},

	"cut":     {What: "partitioned from the other nodes, but not from clients", Links: Both},
	"deaf":    {What: "with inbound cluster traffic dropped", Links: Inbound},
	"mute":    {What: "with outbound cluster traffic dropped", Links: Outbound},
	"bridge":  {What: "partitioned from one peer only", Links: WithPeer},
	"reject":  {What: "behind a firewall that rejects traffic between nodes", Links: Both, Effect: Reject},
	"mtu":     {What: "on a link that drops large packets", Links: Both, Effect: DropLarge},
	"delay":   {What: "with latency in both directions", Links: Both, Effect: Lag, Delay: 200 * time.Millisecond},
	"lag-in":  {What: "with inbound latency", Links: Inbound, Effect: Lag, Delay: 2 * time.Second},
	"lag-out": {What: "with outbound latency", Links: Outbound, Effect: Lag, Delay: 2 * time.Second},

	"slow":        {What: "with a slow disk (300 ms per sync)", Uses: Disks, Inject: "disk=slow"},
	"slow-one":    {What: "with a persistently slow disk (300 ms per sync)", Uses: Disks, Inject: "disk=slow"},
	"slow-all":    {What: "with slow syncs", Scope: AllNodes, Uses: Disks, Inject: "sync=DELAY", Delay: 2 * time.Second},
	"stall":       {What: "with stalled syncs", Uses: Disks, Inject: "sync=DELAY"},
	"hung":        {What: "with a hung disk", Uses: Disks, Inject: "disk=hung"},
	"hung-syncs":  {What: "with hung syncs", Uses: Disks, Inject: "disk=hung-syncs"},
	"hung-writes": {What: "with hung writes", Uses: Disks, Inject: "disk=hung-writes"},
	"hung-reads":  {What: "with hung reads", Uses: Disks, Inject: "disk=hung-reads"},
	"full":        {What: "with a full disk", Uses: Disks, Inject: "disk=full", MayExit: true},
	"full-two":    {What: "with full disks", Scope: OtherNodes, Uses: Disks, Inject: "disk=full", MayExit: true},
	"broken":      {What: "on a disk that fails each write", Uses: Disks, Inject: "disk=broken", MayExit: true},

	"replay":  {What: "powered off, and again during recovery", Scope: AllNodes, Alone: true},
	"crash":   {What: "between a process crash and a power cut", Scope: AllNodes, Alone: true},
	"eio":     {What: "between a failed write and a power cut", Alone: true},
	"eio-all": {What: "between a failed write and a power cut", Scope: AllNodes, Alone: true},

	"ahead":     {What: "with its clock an hour ahead", Uses: WallClock, Inject: "clock=1h"},
	"behind":    {What: "with its clock an hour behind", Uses: WallClock, Inject: "clock=-1h"},
	"next-year": {What: "with its clock a year ahead", Uses: WallClock, Inject: "clock=8760h"},
	"last-year": {What: "with its clock a year behind", Uses: WallClock, Inject: "clock=-8760h"},
	"dns-slow":  {What: "without its first name server", Uses: NameServers},
	"dns-down":  {What: "without name servers", Uses: NameServers},
	"copy":      {What: "with a running copy on another machine"},

	"wipe":       {What: "down to have its disk replaced by an empty one", Uses: Process, Destructive: true},
	"rot":        {What: "killed, with a bit flipped in a partition log", Uses: Process, Destructive: true},
	"torn":       {What: "killed, with a partition log truncated", Uses: Process, Destructive: true},
	"forget":     {What: "killed, with a bit flipped in its metadata", Uses: Process, Destructive: true},
	"unreadable": {What: "killed, with an unreadable block in a partition log", Uses: Process, Destructive: true},
	"last":       {What: "isolated, then killed with a partition log truncated", Links: Both, Destructive: true, Alone: true},
	"lose":       {What: "permanently lost", Destructive: true, Alone: true},
	"recover":    {What: "the only voter that has not lost its disk", Destructive: true, Alone: true},
	"lead":       {What: "elected leader and read from", Alone: true},

	"join":     {What: "added to the cluster and given replicas", Operation: true},
	"remove":   {What: "drained, stopped and unregistered", Operation: true},
	"roll":     {What: "in a rolling restart", Scope: AllNodes, Operation: true},
	"elect":    {What: "in a preferred leader election", Scope: AllNodes, Operation: true},
	"move":     {What: "reassigning all their replicas", Scope: AllNodes, Operation: true},
	"wait":     {What: "running without a new fault", Scope: AllNodes},
	"level":    {What: "raising the feature level", Scope: AllNodes, Operation: true},
	"undelete": {What: "deleting and restoring a topic", Scope: AllNodes, Operation: true},
}

func (f Fault) delays() bool { return f.Effect == Lag || strings.Contains(f.Inject, "DELAY") }

// Latency returns the event's delay, or else the default of its kind.
func (e Event) Latency() time.Duration { return cmp.Or(time.Duration(e.Delay), Faults[e.Kind].Delay) }

// Injection returns the event's line for internal/base/faultinject, or "".
func (e Event) Injection() string {
	if e.Kind == "stall" && e.Delay == 0 { // syncs wait until the event ends
		return Faults["hung-syncs"].Inject
	}
	return strings.ReplaceAll(Faults[e.Kind].Inject, "DELAY", e.Latency().String())
}

// Link is the combined effect of faults on the traffic from one node to another.
type Link struct {
	Cut, Rejected bool
	Delay         time.Duration
	MaxPacket     int // in bytes; 0 is unlimited
}

// Add applies an event on the given node to the link between from and to.
func (l *Link) Add(e Event, node, from, to int) {
	f, affected := Faults[e.Kind], false
	switch f.Links {
	case Inbound:
		affected = to == node
	case Outbound:
		affected = from == node
	case Both:
		affected = from == node || to == node
	case WithPeer:
		affected = from == node && to == e.Peer || from == e.Peer && to == node
	}
	if !affected || from == to {
		return
	}
	switch f.Effect {
	case Drop:
		l.Cut = true
	case Lag:
		l.Delay = max(l.Delay, e.Latency())
	case DropLarge:
		l.MaxPacket = LargestPacket
	case Reject:
		l.Rejected = true
	}
}
