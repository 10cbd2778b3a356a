package config

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// This file is the first pass of ParseWith: it stores the text of each key in p.given, and converts it to its
// kind. A spec (keys.go) declares a key's kind, default and range, and known holds the specs by name. p.fault
// records an error, and p.note a warning.

// reference matches a reference to a config provider, or a placeholder that a template left behind.
var reference = lazyregexp.New(`\$\{[^}]*\}`)

// accept stores the text of one key, with references resolved.
func (p *parser) accept(key, value string) {
	s, declared := known[key]
	_, perListener := listenerKeySpec(key)
	if reference.MatchString(value) {
		resolved, err := "", errors.New(noExpansion)
		if p.Resolve != nil {
			resolved, err = p.Resolve(value)
		}
		if err == nil {
			value, p.references[key] = resolved, value
		} else if declared || perListener {
			p.fault(key, "%v", err)
			return
		}
	}
	if value = strings.TrimSpace(value); value != "" {
		p.given[key] = value
	} else if s.requiresValue() {
		p.fault(key, "has no value: set one, or remove the key to use the default")
	}
}

// readAll reads the defaults and every given value by its kind, and reports keys without effect.
func (p *parser) readAll() {
	for _, s := range specs {
		if def := s.fixedDefault(); def != "" {
			p.readOne(s, def)
		}
		if v, ok := p.given[s.name]; ok {
			if p.readOne(s, v); s.ignoredWhy != "" {
				p.note(s.name, s.ignoredWhy)
			}
		}
	}
	for key, v := range p.given {
		if _, ok := known[key]; ok || p.has("config.providers") && strings.HasPrefix(key, "config.providers.") {
			continue
		}
		if s, ok := listenerKeySpec(key); ok {
			s.name = key
			p.readOne(s, v)
		} else {
			p.ignore(key, v)
		}
	}
}

const listenerPrefix = "listener.name."

// splitListenerKey splits listener.name.LISTENER.REST. Other keys have no listener.
func splitListenerKey(key string) (listener, rest string) {
	named, ok := strings.CutPrefix(key, listenerPrefix)
	if !ok {
		return "", key
	}
	listener, rest, _ = strings.Cut(named, ".")
	return listener, rest
}

// listenerKeySpec returns the spec of a key that is set for one listener or one of its mechanisms.
func listenerKeySpec(key string) (spec, bool) {
	listener, rest := splitListenerKey(key)
	if listener == "" {
		return spec{}, false
	}
	for _, m := range mechanisms {
		if of, ok := strings.CutPrefix(rest, strings.ToLower(m)+"."); ok {
			s := known[of]
			return s, s.perMechanism
		}
	}
	s := known[rest]
	isSecurityKey := strings.HasPrefix(s.name, "ssl.") || strings.HasPrefix(s.name, "sasl.")
	perListener := s.perMechanism || isSecurityKey || s.name == setting.MaxConnections.Name
	return s, perListener && s.ignoredWhy == ""
}

// javaSuffix matches the type suffix that Java allows in 0.5d.
var javaSuffix = lazyregexp.New(`(\d)[dDfF]$`)

func (p *parser) readOne(s spec, v string) {
	switch s.kind {
	case kText:
		if i := slices.IndexFunc(s.oneOf, func(valid string) bool { return strings.EqualFold(valid, v) }); i >= 0 && p.given[s.name] == v {
			p.given[s.name] = s.oneOf[i]
		} else if s.oneOf != nil && i < 0 {
			p.fault(s.name, "%q is not one of %s", v, strings.Join(s.oneOf, ", "))
		}
	case kBool:
		switch strings.ToLower(v) {
		case "true":
			p.ints[s.name] = 1
		case "false":
			p.ints[s.name] = 0
		default:
			p.fault(s.name, "%q is neither true nor false", v)
		}
	case kInt:
		if n, err := strconv.ParseInt(v, 10, 64); err != nil {
			p.fault(s.name, "%q is not a whole number", v)
		} else if n, ok := p.inRange(s, n); ok {
			p.ints[s.name] = n
		}
	case kNumber:
		switch n, err := strconv.ParseFloat(javaSuffix.ReplaceAllString(v, "$1"), 64); {
		case err != nil || !(n >= 0):
			p.fault(s.name, "%q is not a non-negative number", v)
		case s.max > 0 && n > float64(s.max):
			p.fault(s.name, "%s is not within 0 to %d", v, s.max)
		default:
			p.numbers[s.name] = n
		}
	case kMillis, kMinutes, kHours:
		p.duration(s, v, units[s.kind])
	case kList:
		p.lists[s.name] = splitList(v)
	case kHostPort:
		if _, _, err := splitHostPort(v); err != nil {
			p.fault(s.name, "%v", err)
		}
	}
}

func splitList(v string) (items []string) {
	for item := range strings.SplitSeq(v, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// inRange returns the number to use for a key, which may have been clamped.
func (p *parser) inRange(s spec, n int64) (int64, bool) {
	nearest := min(max(n, s.min), s.max)
	switch {
	case nearest == n:
	case n < 0 && s.name == "connections.max.idle.ms":
		return s.max, true
	case s.clamp && (n >= 0 || s.min == Unlimited):
		p.note(s.name, fmt.Sprintf("%d is not within %d to %d; using %d", n, s.min, s.max, nearest))
	default:
		p.fault(s.name, "%d is not within %d to %d", n, s.min, s.max)
		return 0, false
	}
	return nearest, true
}

// duration reads a plain number in the key's own unit, or a number with a unit (ms, s, m, h, d).
func (p *parser) duration(s spec, v string, unit time.Duration) {
	if n, err := strconv.ParseInt(v, 10, 64); err == nil {
		switch n, ok := p.inRange(s, n); {
		case !ok:
		case n == Unlimited:
			p.ints[s.name] = Unlimited
		case n > maxInt64/int64(unit): // more than 292 years
			p.ints[s.name] = maxInt64
		default:
			p.ints[s.name] = n * int64(unit)
		}
		return
	}
	shortest := time.Duration(max(s.min, 0)) * unit
	switch d, err := setting.ParseDuration(v); {
	case err != nil:
		p.fault(s.name, "%q is not a duration: write a number of %s, or one with a unit such as 500ms or 2h", v, unitName(unit))
	case d < shortest:
		p.fault(s.name, "%s is shorter than %s", v, shortest)
	case s.max < maxInt32 && d > time.Duration(s.max)*unit:
		p.refuse(s.name, "%s is longer than %s", v, time.Duration(s.max)*unit)
	case s.max == maxInt32 && d/unit > maxInt32 && (strings.HasPrefix(s.name, "group.") || strings.HasPrefix(s.name, "zookeeper.")):
		// The protocols carry these as int32 milliseconds. Earlier versions started with such a
		// value, so it is not an error.
		p.note(s.name, fmt.Sprintf("%s is too long for the protocol; using %s", v, maxInt32*unit))
		p.ints[s.name] = int64(maxInt32 * unit)
	default:
		p.ints[s.name] = int64(d)
	}
}

func unitName(unit time.Duration) string {
	switch unit {
	case time.Minute:
		return "minutes"
	case time.Hour:
		return "hours"
	}
	return "milliseconds"
}
