package console

import (
	"fmt"
	"html/template"
	"net"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var templateFuncs = template.FuncMap{
	"asset": asset, "bytes": display.Bytes, "number": number, "count": count, "took": formatDuration, "link": link,
	"barnabas": shell.Barnabas, "phrases": phrases,
}

func number(n any) string             { return display.Thousands(integer(n)) }
func count(n any, what string) string { return display.Count(int(integer(n)), what) }

// integer converts any integer type to int64.
func integer(n any) int64 {
	v := reflect.ValueOf(n)
	if v.CanUint() {
		return int64(v.Uint())
	}
	return v.Int()
}

// total is a sum in which some terms may be unknown.
type total struct {
	sum     int64
	missing bool
}

// add adds a term. A negative term is unknown.
func (t *total) add(part int64) {
	t.sum += max(part, 0)
	t.missing = t.missing || part < 0
}

func (t total) write(sum string) string {
	switch {
	case t.missing && t.sum == 0:
		return "unknown"
	case t.missing:
		return "at least " + sum
	}
	return sum
}

func (t total) Number() string { return t.write(number(t.sum)) }
func (t total) Bytes() string  { return t.write(display.Bytes(t.sum)) }

// formatDuration rounds d to a single suitable unit.
func formatDuration(d time.Duration) string {
	switch {
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0f h", d.Hours())
	}
	return fmt.Sprintf("%.0f days", d.Hours()/24)
}

// link builds a URL path, escaping each segment.
func link(parts ...string) string {
	var b strings.Builder
	for i, p := range parts {
		if i == 1 && parts[0] == "groups" {
			p = groupSegment(p)
		}
		b.WriteString("/" + url.PathEscape(p))
	}
	return b.String()
}

// ranges writes 0, 1, 2, 5 as 0-2, 5.
func ranges[N ~int32](ns []N) string {
	ns = slices.Sorted(slices.Values(ns))
	var out []string
	for i := 0; i < len(ns); {
		last := i
		for last+1 < len(ns) && ns[last+1] == ns[last]+1 {
			last++
		}
		text := strconv.Itoa(int(ns[i]))
		if last > i {
			text += map[bool]string{true: ", ", false: "–"}[last == i+1] + strconv.Itoa(int(ns[last]))
		}
		out, i = append(out, text), last+1
	}
	return strings.Join(out, ", ")
}

func address(p state.Endpoint) string { return net.JoinHostPort(p.Host, strconv.Itoa(int(p.Port))) }
