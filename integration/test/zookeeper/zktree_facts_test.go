//go:build release || compat

package zookeeper

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"path"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

// addTree adds a znode and its descendants.
func (d deployment) addTree(t *testing.T, f facts, conn *zk.Conn, name string) {
	full := path.Join(d.chroot, name)
	data, stat, err := conn.Get(full)
	must(t, err)
	acl, _, err := conn.GetACL(full)
	must(t, err)
	children, _, err := conn.Children(full)
	must(t, err)
	if int(stat.DataLength) != len(data) || int(stat.NumChildren) != len(children) {
		t.Errorf("%s has %d bytes and %d children, but its Stat is %+v", name, len(data), len(children), stat)
	}
	f[name+" stat"] = fmt.Sprintf("version=%d cversion=%d aversion=%d ephemeral=%v acl=%v", stat.Version, stat.Cversion, stat.Aversion, stat.EphemeralOwner != 0, acl)
	var fields map[string]any
	switch {
	case data == nil:
		f[name+" data"] = "null"
	case json.Unmarshal(data, &fields) != nil:
		f[name+" data"] = fmt.Sprintf("%q", data)
	}
	for field, value := range fields {
		text, err := json.Marshal(value) // with sorted keys
		must(t, err)
		f[name+" ."+field] = d.withPlaceholders(string(text))
	}
	for _, child := range children {
		d.addTree(t, f, conn, path.Join(name, child))
	}
}

var (
	timestamp = regexp.MustCompile(`^"\d{13}"$`)
	clusterID = regexp.MustCompile(`^"[\w-]{22}"$`)
	number    = regexp.MustCompile(`0x[0-9a-f]+|\d+`)
	keyValue  = regexp.MustCompile(`^([\w./ ]+?)(: |=|\t)(.*)$`)
)

func (d deployment) withPlaceholders(text string) string {
	text = clusterID.ReplaceAllString(timestamp.ReplaceAllString(text, `"TIME"`), `"ID"`)
	for i := range d.listeners {
		text = regexp.MustCompile(fmt.Sprintf(`\b%d\b`, d.firstPort+i)).ReplaceAllString(text, fmt.Sprint("PORT", i))
	}
	return text
}

// addWords adds the form of each line of the four-letter words, with N in place of numbers.
func (d deployment) addWords(t *testing.T, f facts, conn *zk.Conn) {
	_, err := conn.Create("/probe", nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
	must(t, err)
	_, _, _, err = conn.GetW("/probe")
	must(t, err)
	// Kafka's broker has a session and watches, too. Paths of the machine, dates and the last operation vary.
	brokersWatch, varying := regexp.MustCompile(`^\t?/(admin|brokers|controller)`), regexp.MustCompile(`(lop=)\w+|(expire at ).*|(built on ).*|(Dir=).*`)
	for _, word := range []string{"ruok", "isro", "srvr", "stat", "mntr", "conf", "envi", "cons", "dump", "wchs", "wchc", "wchp", "crst", "srst"} {
		for line := range strings.SplitSeq(ask(t, d.zooKeeper, word), "\n") {
			if line == "" || word != "dump" && brokersWatch.MatchString(line) {
				continue
			}
			line = number.ReplaceAllStringFunc(line, func(n string) string {
				if strings.HasPrefix(n, "0x") {
					return "0xN"
				}
				return "N"
			})
			line = varying.ReplaceAllString(line, "$1$2$3$4*")
			switch m := keyValue.FindStringSubmatch(line); {
			case m == nil:
				f[fmt.Sprintf("%s %q", word, line)] = "present"
			case word == "envi":
				f[word+" "+m[1]] = "present"
			default:
				f[word+" "+m[1]] = m[3]
			}
		}
	}
}

func ask(t *testing.T, addr, word string) string {
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.WriteString(conn, word)
	must(t, err)
	response, err := io.ReadAll(conn)
	must(t, err)
	return string(response)
}
