package configload

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

const (
	zooMinSession = "zookeeper.min.session.timeout.ms"
	zooMaxSession = "zookeeper.max.session.timeout.ms"
)

// zooKeys are the keys of zoo.cfg that have a broker key with the same values.
var zooKeys = []struct{ zoo, broker string }{
	{"clientPort", "zookeeper.port"}, {"maxClientCnxns", setting.ZooKeeperMaxClientCnxns.Name},
	{"minSessionTimeout", zooMinSession}, {"maxSessionTimeout", zooMaxSession},
	{"sessionRequireClientSASLAuth", "zookeeper.sasl.required"},
	{"skipACL", "zookeeper.skipacl"}, {"enforceQuota", "zookeeper.enforcequota"},
	{"DigestAuthenticationProvider.superDigest", "zookeeper.digestauthenticationprovider.superdigest"},
	{"4lw.commands.whitelist", "4lw.commands.whitelist"}, {"readonlymode.enabled", "readonlymode.enabled"},
}

var (
	ensembleKey      = lazyregexp.New(`^(datadir|datalogdir|initlimit|synclimit|server\.\d+|autopurge\..*|snapcount|quorum.*)$`)
	builtInZooScheme = lazyregexp.New(`^org\.apache\.zookeeper\.server\.auth\.(SASL|X509|Digest|IP)AuthenticationProvider$`)
)

// zooCfg holds the entries of a zoo.cfg that have not been translated yet, by lower-case key.
type zooCfg map[string]string

func (z zooCfg) take(key string) string {
	key = strings.ToLower(key)
	defer delete(z, key)
	return strings.TrimSpace(z[key])
}

// readZooCfg translates the keys of ZooKeeper, in the main file and in zookeeper.config.file.
// Broker keys take precedence.
func (rc *rawConfig) readZooCfg() error {
	if cmp.Or(rc.values["clientport"], rc.values["ticktime"], rc.values["datadir"]) != "" {
		if err := rc.translateZooCfg(rc.values); err != nil {
			return fmt.Errorf("zoo.cfg: %w", err)
		}
		rc.note("zookeeper.config.file", "the configuration file is a zoo.cfg, which configures only the ZooKeeper port; "+
			"name it with this key in a server.properties. Read: "+
			strings.Join(rc.fromZooCfg, ", "))
	}
	file := rc.get("zookeeper.config.file")
	if file == "" {
		return nil
	}
	zoo := &rawConfig{values: map[string]string{}}
	if err := zoo.readFile(file); err != nil {
		return fmt.Errorf("zookeeper.config.file: %w", err)
	}
	if err := rc.translateZooCfg(zoo.values); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	rc.notes = append(rc.notes, zoo.notes...)
	rc.noteUntranslated(zoo.values)
	return nil
}

func (rc *rawConfig) noteUntranslated(z zooCfg) {
	for _, key := range slices.Sorted(maps.Keys(z)) {
		rc.note(key, "this key of zoo.cfg has no equivalent and is ignored")
	}
}

func (rc *rawConfig) translateZooCfg(z zooCfg) error {
	set := func(from, key, value string) {
		if _, given := rc.values[key]; !given && value != "" && value != "-1" { // -1 selects ZooKeeper's default
			rc.values[key], rc.fromZooCfg = value, append(rc.fromZooCfg, from+" as "+key)
		}
	}
	if z.take("secureClientPort") != "" {
		return errors.New("secureClientPort is not supported: zookeeper.port serves both TLS and plaintext clients, with the broker's ssl.* keys. " +
			"Restrict it with zookeeper.set.acl or zookeeper.sasl.required, then remove this key")
	}
	if schemes := z.take("enforce.auth.schemes"); strings.EqualFold(z.take("enforce.auth.enabled"), "true") {
		if schemes != "sasl" {
			return fmt.Errorf("enforce.auth.schemes=%s is not supported: only sasl can be required", schemes)
		}
		set("enforce.auth.enabled", "zookeeper.sasl.required", "true")
	}
	for _, k := range zooKeys {
		set(k.zoo, k.broker, z.take(k.zoo))
	}
	if text := z.take("tickTime"); text != "" {
		tick, err := strconv.ParseInt(text, 10, 32)
		if err != nil || tick < 1 {
			return fmt.Errorf("tickTime: %q is not a positive number of milliseconds", text)
		}
		set("2 x tickTime", zooMinSession, fmt.Sprint(2*tick))
		set("20 x tickTime", zooMaxSession, fmt.Sprint(20*tick))
	}
	if host, port := z.take("clientPortAddress"), cmp.Or(rc.get("zookeeper.port"), "2181"); host != "" && port != "-1" {
		set("clientPortAddress", "zookeeper.listener", net.JoinHostPort(strings.Trim(host, "[]"), port))
		delete(rc.values, "zookeeper.port")
	}
	for _, key := range slices.Sorted(maps.Keys(z)) {
		switch {
		case ensembleKey.MatchString(key):
			delete(z, key)
			rc.note(key, "this key of zoo.cfg is ignored: znodes are replicated by Raft and stored in log.dirs")
		case key == "requireclientauthscheme":
			delete(z, key)
			rc.note(key, "is ignored, as by Apache ZooKeeper: to require SASL, set sessionRequireClientSASLAuth=true")
		case strings.HasPrefix(key, "authprovider."):
			if class := z.take(key); !builtInZooScheme.MatchString(class) {
				return fmt.Errorf("%s: %s is not supported: move its clients to the sasl, x509, digest or ip scheme, then remove this key", key, class)
			}
		}
	}
	return nil
}
