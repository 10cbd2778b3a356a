package lint

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
)

// nodeCode (host.go) lists the folders whose code runs inside a node. A date.Clock gives the time that a
// majority of the voters has reached, so that one wrong clock cannot make data expire.

// expiryCode lists the files and folders that delete or expire by the date, or that write the dates by
// which others do.
var expiryCode = []string{
	"transfer/backup/gc", "transfer/backup/round/collect.go", "transfer/backup/round/copies.go", "transfer/backup/round/round.go",
	"server/kafka/38_create_delegation_token.go", "server/kafka/delegation", "server/kafka/auth/bearer.go", "server/kafka/auth/scram.go",
	"internal/cluster/peer/secure.go", "internal/cluster/peer/trust", "server/node/certs/certs.go", "server/node/certs/revocation.go", "server/node/certs/rotation.go",
	"server/node/certs/signer.go", "server/node/certs/token.go", "server/node/clientports/clientports.go", "server/node/limits/cleanup.go",
	"partition/append.go", "partition/internal/maintenance", "partition/log", "partition/record",
}

var (
	// localClock matches, in expiryCode, any reading of one machine's wall clock.
	localClock = regexp.MustCompile(`^time\.(Now|Since|Until)$|(^|\.)([cC]lock|System)\.Now$|\.WallMs$`)
	// localDate matches, in the rest of nodeCode, a reading that is used as a date and not to measure a duration.
	localDate = regexp.MustCompile(`^time\.Now\(\)(\.Add\(.*\))?\.(Unix(Milli)?$|After\(.*NotAfter\)$)|` +
		`^time\.(Since|Until)\((time\.Unix.*|.*\.(ModTime|NotAfter))\)$`)
)

// mayReadLocalClock lists the functions that are exempt, as file:name.
var mayReadLocalClock = []string{
	// These measure durations, for which package time uses the monotonic clock.
	"transfer/backup/gc/gc.go:Sweep", "transfer/backup/gc/gc.go:sweepOverdue", "server/node/limits/cleanup.go:Cleanup",
	"partition/internal/maintenance/pace.go:wait", "partition/internal/maintenance/pace.go:newYielder",
	// This compares the controller's clock with the confirmed date.
	"server/node/limits/cleanup.go:dateConfirmed",
	// Nothing is deleted or refused by these dates.
	"partition/log/sendfile.go:wrote",
	"internal/cluster/peer/trust/keys.go:Blank", "transfer/mirror/offsets.go:skipConsumed", "server/node/metrics/elections.go:countElections",
	"partition/append.go:systemNow", "server/node/adminops/lag.go:rebalancesOf", "server/node/lagwatch/measure.go:inspect",
	// These date the use of topics, which is only displayed.
	"server/kafka/topicuse.go:takeChanges", "server/console/clienthistory.go:useTime",
}

// LocalDates reports code of a node that trusts the date of one machine instead of a date.Clock.
func LocalDates(t *Tree) []Fault {
	var faults []Fault
	for function, found := range t.localDatesByFunction() {
		if !slices.Contains(mayReadLocalClock, function) {
			faults = append(faults, found...)
		}
	}
	return sorted(faults)
}

func (t *Tree) localDatesByFunction() map[string][]Fault {
	faults := map[string][]Fault{}
	for _, f := range t.Files {
		contains := func(root string) bool { return within(f.Path, root) }
		if f.Test || f.Package == "main" || f.Generated() || !slices.ContainsFunc(nodeCode, contains) {
			continue
		}
		forbidden := localDate
		if slices.ContainsFunc(expiryCode, contains) {
			forbidden = localClock
		}
		for _, decl := range f.AST.Decls {
			function := f.Path
			if d, ok := decl.(*ast.FuncDecl); ok {
				function += ":" + d.Name.Name
			}
			for n := range ast.Preorder(decl) {
				switch n.(type) {
				case *ast.SelectorExpr, *ast.CallExpr:
					if text := types.ExprString(n.(ast.Expr)); forbidden.MatchString(text) {
						faults[function] = append(faults[function],
							t.fault(n.Pos(), "%s trusts the clock of one machine: use the node's date.Clock, or exempt %s", text, function))
					}
				}
			}
		}
	}
	return faults
}
