package migrate

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/transfer/migrate/ignored"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// This file translates the settings of the host's ZooKeeper server into those of the node's ZooKeeper port. It
// reads zoo.cfg, the system properties and the JAAS file into entries, which have zoo.cfg's keys in lower
// case. It then removes what the node cannot use, and stores the translation in plan.ZooKeeperPort.

const (
	zooKeeperLoginKey    = "zookeeper.sasl.jaas.config"
	zooKeeperListenerKey = "zookeeper.listener"
	// defaultTickTime is ZooKeeper's, in milliseconds. The zookeeper.properties that Kafka ships sets none.
	defaultTickTime = "3000"
)

// zooKeeperPort is what the node's ZooKeeper port takes over from the server on this host. The settings
// are copied, because on a broker's host that server's files belong to another user and package.
type zooKeeperPort struct {
	JVM      takeover.JVM      `json:"jvm,omitzero"`
	Chosen   string            `json:"chosen,omitempty"` // --zoo-cfg
	Settings map[string]string `json:"settings,omitempty"`
	LeftOut  map[string]string `json:"leftOut,omitempty"` // the reasons, by key of zoo.cfg

	RequiresCertificates bool `json:"requiresCertificates,omitempty"` // the server did, but the node does not
}

// file returns the server's zoo.cfg, or "" if it is unknown.
func (z zooKeeperPort) file() string { return cmp.Or(z.Chosen, z.JVM.File) }

func (z zooKeeperPort) keytab() string {
	options, _ := javaconf.Options(z.Settings[zooKeeperLoginKey])
	return options["keyTab"]
}

// planZooKeeperSettings derives settings from ZooKeeper's zoo.cfg, system properties and JAAS file. If
// its process is unknown, those of the last step remain.
func (pl *planner) planZooKeeperSettings(in *inspection, running takeover.JVM) {
	p := &in.plan
	replacesServer := pl.ZooKeeperOnly || p.Derived[zooKeeperListenerKey] != "" || pl.ZooConfig != ""
	hasSource := replacesServer || pl.record.ZooKeeperPort.Chosen != "" // the --zoo-cfg of an earlier step
	if pl.Config.ZooKeeperListen == "" || !hasSource {
		return
	}
	z := pl.record.ZooKeeperPort
	if running.Known() {
		z.JVM = running
	}
	if pl.ZooConfig != "" {
		z.Chosen = absolute(pl.ZooConfig)
	}
	if running.Known() || pl.ZooConfig != "" || pl.ZooKeeperOnly {
		z = pl.readZooKeeperPort(in, z)
	}
	if running.Known() && !pl.ZooKeeperOnly {
		in.findings.warnIfEdited(running)
	}
	if z.Chosen != "" && !z.JVM.Known() {
		in.findings.warn("run this as root while it serves, or pass its users as "+shell.Option("--override", zooKeeperLoginKey+"=MODULES"),
			"ZooKeeper's process cannot be inspected, so its JAAS file and system properties are not taken over")
	}
	p.ZooKeeperPort = z
	maps.Copy(p.Derived, z.Settings)
	_, err := pl.Config.WithDefaults(z.Settings)
	if err != nil {
		in.findings.block("pass other values with --override", "the node cannot use ZooKeeper's settings (%v)", err)
	}
}

// readZooKeeperPort returns earlier with its settings read again.
func (pl *planner) readZooKeeperPort(in *inspection, earlier zooKeeperPort) zooKeeperPort {
	if pl.ZooKeeperOnly { // the node reads its own zoo.cfg at every start
		return pl.translateZooKeeperPort(in, earlier, map[string]string{})
	}
	entries, err := readSettings(earlier.file())
	switch {
	case errors.Is(err, textfile.ErrEncoding):
		in.findings.block("", "ZooKeeper's settings cannot be taken over: %v", err)
	case err != nil || len(entries) == 0:
		in.findings.warn("run this as root, or pass --zoo-cfg",
			"%s cannot be read, so changes to ZooKeeper's settings are not taken over", earlier.file())
	default:
		return pl.translateZooKeeperPort(in, earlier, entries)
	}
	return earlier
}

// translateZooKeeperPort returns earlier with the settings for the entries of a zoo.cfg, which it changes.
func (pl *planner) translateZooKeeperPort(in *inspection, earlier zooKeeperPort, entries map[string]string) zooKeeperPort {
	z := zooKeeperPort{JVM: earlier.JVM, Chosen: earlier.Chosen, LeftOut: map[string]string{}}
	planned := in.plan.Derived[zooKeeperListenerKey]
	listener := clientAddress(entries, in.plan.Server, planned)
	pl.removeUnsupported(in, z.file(), entries)
	addSystemProperties(entries, z.JVM.System)
	z.RequiresCertificates = requiresCertificates(entries, planned)
	var ownZooCfg map[string]string // ZooKeeper does not read a broker's file
	if pl.ZooKeeperOnly {
		ownZooCfg = pl.Properties
	}
	setDefault(entries, "ticktime", cmp.Or(ownZooCfg["ticktime"], defaultTickTime))
	section := cmp.Or(entries["sasl.serverconfig"], ownZooCfg["sasl.serverconfig"], "Server")
	for key, value := range entries {
		switch {
		case handledElsewhere.MatchString(key), key == "skipacl" && value != "yes": // ZooKeeper accepts no other value
			delete(entries, key)
		case pl.isCustomProvider(key, value):
			delete(entries, key)
			in.findings.warn(providerRemedy, "ZooKeeper's authentication provider %s ends with its JVM", value)
		}
	}
	settings, notes, err := pl.Origin.TranslateZooCfg(entries)
	if err != nil {
		in.findings.block("", "ZooKeeper's settings cannot be taken over: %v", err)
		return earlier
	}
	z.Settings = settings
	for _, note := range notes {
		z.LeftOut[note.Key] = note.Why
	}
	if listener != "" {
		z.Settings[zooKeeperListenerKey] = listener
	}
	login, err := pl.zooKeeperLogin(z.JVM, section)
	if err != nil {
		login = earlier.Settings[zooKeeperLoginKey]
	}
	if login != "" {
		z.Settings[zooKeeperLoginKey] = login
	} else if err != nil && !hasKey(pl.Properties, zooKeeperLoginKey) {
		in.findings.block("run this as root, or pass "+shell.Option("--override", zooKeeperLoginKey+"=MODULES")+", which may be empty",
			"ZooKeeper's SASL users cannot be taken over (%v)", err)
	}
	pl.removeIneffective(in, z, earlier)
	return z
}

// removeIneffective removes the settings of z that ZooKeeper accepted but that had no effect there. The
// node would reject or enforce them.
func (pl *planner) removeIneffective(in *inspection, z, earlier zooKeeperPort) {
	const digestKey = "zookeeper.digestauthenticationprovider.superdigest"
	leaveOut := func(key, reason string) {
		delete(z.Settings, key)
		z.LeftOut[key] = reason
		in.findings.warn("to use it, pass it with --override", "%s is not taken over, because %s", key, reason)
	}
	for _, key := range []string{saslRequiredKey, "readonlymode.enabled", "zookeeper.enforcequota"} {
		if !slices.Contains([]string{"", "true", "false"}, strings.ToLower(z.Settings[key])) {
			leaveOut(key, "ZooKeeper reads its value as false")
		}
	}
	// A running ZooKeeper has shown whether it serves this command without SASL. Otherwise the conclusion of
	// an earlier step stands.
	admitsAnonymous := hasKey(earlier.LeftOut, saslRequiredKey)
	if in.tree.Live {
		admitsAnonymous = pl.ZooKeeperWithoutSASL
	}
	if admitsAnonymous && strings.EqualFold(z.Settings[saslRequiredKey], "true") { // releases before 3.6 lack the setting
		leaveOut(saslRequiredKey, "ZooKeeper serves clients without SASL in spite of it")
	}
	if hasKey(z.Settings, digestKey) {
		_, err := pl.Config.WithDefaults(map[string]string{digestKey: z.Settings[digestKey]})
		if err != nil {
			leaveOut(digestKey, "it is not a digest, so no password matches it")
		}
	}
	login := z.Settings[zooKeeperLoginKey]
	if login != "" && !strings.Contains(login, "user_") && passwordModule.MatchString(login) {
		leaveOut(zooKeeperLoginKey, "ZooKeeper's JAAS file names no user")
	}
}

// passwordModule matches a JAAS section whose only login module takes its users from its options.
var passwordModule = lazyregexp.New(`^\S+\.(Digest|Plain)LoginModule\s[^;]*;\s*$`)

var (
	// handledElsewhere matches the entries that describe ports, the ensemble, logging or the JAAS section.
	handledElsewhere = lazyregexp.New(`^(clientport(address)?|secureclientport(address)?|data(log)?dir|server\.\d+|` +
		`sasl\.serverconfig|log\.(dir|file)|root\.logger|jmx\..*)$`)
	// fileOnlyKey matches the keys for which ZooKeeper has no system property.
	fileOnlyKey = lazyregexp.New(`^(ticktime|m(in|ax)sessiontimeout|maxclientcnxns)$`)
)

// zooCfgKey returns the key of zoo.cfg that is equivalent to one of ZooKeeper's system properties.
func zooCfgKey(property string) (key string, ok bool) {
	key, prefixed := strings.CutPrefix(strings.ToLower(property), "zookeeper.")
	mirrorsKey := prefixed && !fileOnlyKey.MatchString(key) && !ignored.IsMisspelledProperty(property)
	return key, mirrorsKey || property == "readonlymode.enabled"
}

// addSystemProperties lets zoo.cfg win, as ZooKeeper does.
func addSystemProperties(entries, system map[string]string) {
	for name, value := range system {
		key, ok := zooCfgKey(name)
		if ok {
			setDefault(entries, key, value)
		}
	}
}

// clientAddress returns the address at which ZooKeeper binds the port of planned, or "" if it is unknown. The host
// stays as ZooKeeper's files have it: the node could not start after the loss of an address that a name had resolved to.
func clientAddress(entries map[string]string, server *zooKeeperServer, planned string) string {
	_, port := splitAddress(planned)
	atPort := func(hostKey string) string { return joinAddress(strings.Trim(entries[hostKey], "[]"), port) }
	if entries["secureclientport"] == strconv.Itoa(port) {
		return atPort("secureclientportaddress")
	}
	if server != nil && server.ClientAddress != "" {
		if _, own := splitAddress(server.ClientAddress); own != port {
			return ""
		}
		return server.ClientAddress
	}
	if entries["clientport"] != strconv.Itoa(port) {
		return ""
	}
	return atPort("clientportaddress")
}

// requiresCertificates reports whether the port of planned is a secureClientPort with mutual TLS, which is its default.
func requiresCertificates(entries map[string]string, planned string) bool {
	_, port := splitAddress(planned)
	isOptional := slices.Contains([]string{"none", "want"}, strings.ToLower(entries["ssl.clientauth"]))
	return entries["secureclientport"] == strconv.Itoa(port) && !isOptional
}

// keepOnLoopback covers a running ZooKeeper whose files do not show its address. Its sockets still do.
func keepOnLoopback(ctx context.Context, p *plan) {
	planned := p.Derived[zooKeeperListenerKey]
	host, port := splitAddress(planned)
	if planned == "" || !isWildcard(host) {
		return
	}
	bound, _ := process.BoundAddresses(ctx, port) // without /proc there are none, and planServer has warned
	isPublic := func(ip net.IP) bool { return !ip.IsLoopback() }
	if len(bound) == 0 || slices.ContainsFunc(bound, isPublic) {
		return
	}
	settings := map[string]string{}
	maps.Copy(settings, p.ZooKeeperPort.Settings)
	settings[zooKeeperListenerKey] = joinAddress(bound[0].String(), port)
	p.ZooKeeperPort.Settings = settings // for the steps after ZooKeeper has stopped
	p.Derived[zooKeeperListenerKey] = settings[zooKeeperListenerKey]
}

const providerRemedy = "move its clients to the sasl, x509, digest or ip scheme"

func (pl *planner) isCustomProvider(key, class string) bool {
	if !strings.HasPrefix(key, "authprovider.") {
		return false
	}
	_, _, err := pl.Origin.TranslateZooCfg(map[string]string{key: class})
	return err != nil
}

// removeUnsupported reports and removes the entries of a zoo.cfg whose clients would be locked out.
func (pl *planner) removeUnsupported(in *inspection, file string, entries map[string]string) {
	const confirm = ", then pass a copy of the file without this key as --zoo-cfg"
	report := in.findings.block
	if in.plan.SharedEnsemble { // ZooKeeper keeps serving them
		report = in.findings.warn
	}
	_, port := splitAddress(in.plan.Derived[zooKeeperListenerKey])
	switch secure := entries["secureclientport"]; secure {
	case "":
	case strconv.Itoa(port):
		in.findings.warn("give the broker ssl.keystore.location",
			"the node serves only ZooKeeper's secureClientPort %s, with the broker's certificate, "+
				"and accepts plaintext clients there too",
			secure)
	default:
		report("point its clients at the node's ZooKeeper port, which also serves TLS with the broker's ssl.* keys"+confirm,
			"%s has secureClientPort=%s, which the node will not open", file, secure)
	}
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		if pl.isCustomProvider(key, entries[key]) {
			report(providerRemedy+confirm,
				"%s has the authentication provider %s, which the node cannot load", file, entries[key])
			delete(entries, key)
		}
	}
}

// zooKeeperLogin returns the login modules of ZooKeeper's JAAS file, or "" if the node reads them itself.
func (pl *planner) zooKeeperLogin(j takeover.JVM, section string) (string, error) {
	readByNode := pl.ZooKeeperOnly || sameFile(j.JAAS(), pl.Origin.Takeover.JAAS)
	if j.JAAS() == "" || (section == "Server" && readByNode) {
		return "", nil
	}
	jaas, err := javaconf.ReadJAASFor(section, j.JAAS(), j.System)
	return j.AbsoluteLogin(strings.Join(jaas[section], " ")), err
}
