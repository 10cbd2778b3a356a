package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
)

// stores reads a listener's key store and trust store. Values that a config provider took from a
// file are resolved again whenever the stores are reloaded.
func (p *parser) stores(c *tlsfiles.Config, listener string) {
	setStores(c, func(key string) string {
		key = p.mostSpecificKey(listener, "", key)
		c.ProviderFiles = append(c.ProviderFiles, javaconf.Providers(p.given).Files(p.references[key])...)
		return p.given[key]
	})
	if c.ProviderFiles == nil {
		return
	}
	slices.Sort(c.ProviderFiles)
	c.ProviderFiles = slices.Compact(c.ProviderFiles)
	// Refresh runs only after parsing has ended, when p no longer changes.
	c.Refresh = func(next *tlsfiles.Config) (failure error) {
		setStores(next, func(key string) string {
			key = p.mostSpecificKey(listener, "", key)
			if p.references[key] == "" {
				return p.given[key]
			}
			value, err := p.Resolve(p.references[key])
			if err != nil {
				failure = cmp.Or(failure, fmt.Errorf("%s: %w", key, err))
			}
			return strings.TrimSpace(value)
		})
		return failure
	}
}

func setStores(c *tlsfiles.Config, get func(key string) string) {
	c.KeyStore = tlsfiles.Store{
		Type:     get("ssl.keystore.type"),
		Location: get("ssl.keystore.location"),
		Password: get("ssl.keystore.password"),
	}
	if key := get("ssl.keystore.key"); key != "" {
		c.KeyStore.PEM = get("ssl.keystore.certificate.chain") + "\n" + key
	}
	c.KeyPassword = get("ssl.key.password")
	c.TrustStore = tlsfiles.Store{
		Type:     get("ssl.truststore.type"),
		Location: get("ssl.truststore.location"),
		Password: get("ssl.truststore.password"),
		PEM:      get("ssl.truststore.certificates"),
	}
}
