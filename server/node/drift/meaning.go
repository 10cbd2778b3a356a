package drift

import (
	"math"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
)

func equivalent(key, a, b string) bool { return meaning(key, a) == meaning(key, b) }

// meaning gives the same text to Values that have the same effect. It applies only to comparisons,
// because version 0.6.0 compares the text that it receives.
func meaning(key, value string) string {
	switch key {
	case keyCertificateRules:
		return ruleList(tlsfiles.SplitNameRules(value))
	case keyKerberosRules:
		return ruleList(split(value, ","))
	case keyPlainUsers, keyIssuer, keyAudience: // names, even if they look like numbers
		return value
	}
	value = strings.TrimSpace(value) // a dynamic value is stored as it was typed
	n, err := strconv.ParseInt(value, 10, 64)
	isRetention := key == setting.RetentionMs.Broker || key == setting.RetentionBytes.Broker
	switch {
	case err == nil && isRetention && (n < 0 || n == math.MaxInt64):
		return "-1"
	case err == nil:
		return strconv.FormatInt(n, 10)
	case strings.EqualFold(value, "true"), strings.EqualFold(value, "false"):
		return strings.ToLower(value)
	}
	return value
}

func ruleList(rules []string) string {
	list := strings.Join(rules, ",")
	return choose(list == "DEFAULT", "", list)
}
