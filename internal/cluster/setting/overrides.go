package setting

import (
	"fmt"
	"iter"
	"net/netip"
	"strconv"
	"strings"
)

// ParseConnectionOverride reads one item of max.connections.per.ip.overrides.
func ParseConnectionOverride(item string) (host string, most int, err error) {
	i := strings.LastIndexByte(item, ':') // IPv6 addresses contain colons too
	n, err := strconv.ParseInt(strings.TrimSpace(item[i+1:]), 10, 32)
	host = strings.Trim(item[:max(i, 0)], "[] ")
	if err != nil || n < 0 || host == "" {
		return "", 0, fmt.Errorf("%q is not host:number", item)
	}
	return host, int(n), nil
}

// ParseConnectionOverrides parses a comma-separated list of overrides. It accepts only IP addresses, so it
// needs no DNS lookup.
func ParseConnectionOverrides(list string) (map[netip.Addr]int, error) {
	ips := map[netip.Addr]int{}
	for item := range overrideItems(list) {
		host, most, err := ParseConnectionOverride(item)
		if err != nil {
			return nil, err
		}
		ip, err := netip.ParseAddr(host)
		if err != nil {
			return nil, fmt.Errorf("%q is not an IP address: host names are allowed only in the configuration file", host)
		}
		ips[ip.Unmap()] = most
	}
	return ips, nil
}

// FormatConnectionOverrides rewrites a list of overrides in the only form that Kafka accepts, without brackets, empty
// items or repeated hosts. It removes zones, which Kafka resolves but does not compare, and keeps host names.
func FormatConnectionOverrides(list string) (string, error) {
	var hosts []string
	limits := map[string]int{}
	for item := range overrideItems(list) {
		host, most, err := ParseConnectionOverride(item)
		if err != nil {
			return "", err
		}
		if ip, err := netip.ParseAddr(host); err == nil {
			host = ip.Unmap().WithZone("").String()
		}
		if _, repeated := limits[host]; !repeated {
			hosts = append(hosts, host)
		}
		limits[host] = most
	}
	items := make([]string, len(hosts))
	for i, host := range hosts {
		items[i] = host + ":" + strconv.Itoa(limits[host])
	}
	return strings.Join(items, ","), nil
}

func overrideItems(list string) iter.Seq[string] {
	return strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' })
}
