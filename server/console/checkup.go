package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/doctor"
)

// probeTimeout allows for several consecutive syncs of 2 s, which is slow but supported.
const probeTimeout = 8 * time.Second

// checkup serves `barnabas cluster doctor`: the problems on the cluster page, and risks that do not
// affect clients yet.
func (p *Pages) checkup(w http.ResponseWriter, r *http.Request) {
	d, err := p.diagnose(r)
	if v := admin.VisitorOf(r); err == nil && v.NamesHidden {
		removeNames(d, v.Host)
	}
	code, answer := http.StatusOK, any(d)
	if f, ok := errors.AsType[*pageError](err); ok {
		code, answer = f.code, adminapi.Failure{Error: f.text}
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(answer) // the client may be gone
}

// removeNames edits a diagnosis for the anonymous client at an address. Every finding keeps its severity.
func removeNames(d *adminapi.Checkup, address string) {
	d.Backup = nil // its last error can name a topic
	isShortened := false
	for i, f := range d.Found {
		isShortened = isShortened || f.WithoutNames != f.What
		d.Found[i].What = f.WithoutNames
		if f.WithoutNames == "" {
			d.Found[i] = adminapi.Finding{Severity: f.Severity, Where: "Hidden", What: "This finding can name topics, groups or clients."}
		}
	}
	if isShortened {
		d.Found = append(d.Found, adminapi.NodeFinding(adminapi.SeverityNote, "Access",
			"Details are omitted, because ACLs hide names from anonymous clients. To see them, "+admin.HiddenNamesRemedy(address)+"."))
	}
}

func (p *Pages) diagnose(r *http.Request) (*adminapi.Checkup, error) {
	if v := p.newVisit(r.Context(), r); !v.mayDescribeCluster() {
		return nil, forbidden(v, acl.OnCluster(acl.Describe))
	}
	// Write first: by the time that a write has timed out, the node with the hung disk has detected it.
	d := p.probe(r.Context())
	ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
	defer cancel()
	v := p.newVisit(ctx, r)
	b, reports, err := examineCluster(v)
	if err != nil {
		return nil, err
	}
	d.Brokers = b.Size
	d.Topics = b.Topics
	d.Backup = b.Backup
	if b.removed {
		d.Found = b.Troubles
		return d, nil
	}
	in := doctorInput(v, b, reports)
	clients, _ := v.node.Clients(ctx)
	for _, c := range clients {
		if c.Old != "" {
			in.OldClients = append(in.OldClients, doctor.Client{ID: c.ID, Host: c.Host})
		}
	}
	d.Found = append(append(d.Found, b.Troubles...), doctor.Check(in)...)
	return d, nil
}

// doctorInput converts what examineCluster has just collected. It has no clients, which the cluster page does not query.
func doctorInput(v *visit, b *clusterBody, reports []Report) doctor.Input {
	in := doctor.Input{View: v.view, Self: v.node.Self(), Begun: v.now, Ended: time.Now(), Reports: doctorReports(reports), Stalls: b.stalls}
	for _, r := range b.brokers {
		in.Nodes = append(in.Nodes, doctor.Node{ID: r.ID, Rack: r.Rack, Votes: r.Votes})
	}
	return in
}

func doctorReports(reports []Report) (out []doctor.Report) {
	for _, r := range reports {
		out = append(out, doctor.Report{Broker: r.Broker, Facts: r.Facts})
	}
	return out
}

// probe starts a diagnosis with the outcome of a metadata write.
func (p *Pages) probe(ctx context.Context) *adminapi.Checkup {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err := p.node.ProbeMetadata(ctx)
	if err == nil {
		return &adminapi.Checkup{MetadataWrite: "committed", Found: []adminapi.Finding{}}
	}
	what := fmt.Sprintf("A test write through this node failed: %v.", err)
	if errors.Is(err, context.DeadlineExceeded) {
		what = fmt.Sprintf("A test write through this node did not complete within %s. "+
			"Offset commits, rebalances and leader elections depend on such writes. "+
			"Check the disks and network of this node and of the voters.", probeTimeout)
	}
	return &adminapi.Checkup{MetadataWrite: "failed", Found: []adminapi.Finding{adminapi.NodeFinding(severityError, "Metadata", what)}}
}
