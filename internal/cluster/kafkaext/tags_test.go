package kafkaext

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// wire has the structure in which each tag is sent, and the number that other releases know it by.
var wire = []struct {
	place, name string
	number      int
}{
	{"OffsetCommit", "LiveResetTag", 10130},
	{"OffsetCommit", "ResetTag", 10131},
	{"DeleteGroups", "WholeGroupTag", 10140},
	{"ListOffsets partition", "ArrivalTag", 10120},
	{"DescribeGroups group", "AssignmentTag", 10101},
	{"DescribeGroups group", "ZooKeeperSideTag", 10111},
	{"DescribeGroups group", "LagTag", 10112},
	{"DescribeGroups group", "LagTimeTag", 10113},
	{"DescribeLogDirs partition", "ReplicaGrowthTag", 10102},
	{"ListGroups", "indexTag", 10100},
	{"OffsetFetch", "indexTag", 10100},
	{"ListGroups group", "separateTag", 10102},
	{"ListGroups group", "kafkaOnlyTag", 10120},
	{"Metadata partition", "growthTag", 10101},
	{"DescribeConfigs entry", "unscaledTag", 10103},
	{"OffsetFetch partition", "nonMemberTag", 10121},
	{"Fetch between brokers", "PeerStampTag", 10000},
	{"Fetch between brokers", "PeerSentTag", 10002},
	{"Fetch between brokers", "PeerLeaveTag", 10001},
	{"Fetch between brokers", "PeerFitTag", 10008},
	{"Fetch between brokers", "PeerDeletesFromTag", 10003},
	{"Fetch between brokers", "PeerStartPendingTag", 10004},
	{"Fetch between brokers", "PeerEpochBeforeTag", 10005},
	{"Fetch between brokers", "PeerReplacedByTag", 10006},
	{"Fetch between brokers", "PeerTailTag", 10007},
	{"Fetch between brokers", "PeerReceivedTag", 10009},
	{"Fetch between brokers", "PeerProducersTag", 10010},
	{"Fetch between brokers", "PeerDirectoryTag", 10011},
	{"Fetch between brokers", "PeerAcknowledgedOnlyTag", 10012},
	{"Fetch between brokers", "PeerSettledTag", 10013},
	{"Fetch between brokers", "PeerCompactTag", 10014},
}

// declaredTags returns the package's constants whose names end in Tag.
func declaredTags(t *testing.T) map[string]int {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	tags := map[string]int{}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			spec, ok := node.(*ast.ValueSpec)
			if !ok || !strings.HasSuffix(spec.Names[0].Name, "Tag") {
				continue
			}
			tags[spec.Names[0].Name], err = strconv.Atoi(spec.Values[0].(*ast.BasicLit).Value)
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	return tags
}

func TestNoNumberIsUsedTwiceInOnePlace(t *testing.T) {
	type field struct {
		place  string
		number int
	}
	declared := declaredTags(t)
	taken, listed := map[field]string{}, map[string]bool{}
	for _, tag := range wire {
		f := field{tag.place, declared[tag.name]}
		if f.number != tag.number {
			t.Errorf("%s is %d, but other releases know it as %d", tag.name, f.number, tag.number)
		}
		if other, isTaken := taken[f]; isTaken {
			t.Errorf("%s and %s are both %d in %s", other, tag.name, f.number, f.place)
		}
		taken[f], listed[tag.name] = tag.name, true
	}
	for name := range declared {
		if !listed[name] {
			t.Errorf("%s is missing from the test's table", name)
		}
	}
}
