package migrate

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func TestHostWithoutLogsToExportReturnsAlone(t *testing.T) {
	two := map[id.BrokerID]string{1: "", 2: ""}
	for name, c := range map[string]struct {
		phase         phase
		zooKeeperOnly bool
		peers         map[id.BrokerID]string
		warnings      int
	}{
		"unstarted broker":         {adopted, false, two, 1},
		"unstarted only broker":    {adopted, false, map[id.BrokerID]string{1: ""}, 0},
		"unstarted ZooKeeper host": {adopted, true, two, 0},
		"prepared broker":          {prepared, false, two, 0},
		"started ZooKeeper host":   {started, true, two, 0},
	} {
		t.Run(name, func(t *testing.T) {
			h := hostIn(t, c.phase)
			h.ZooKeeperOnly = c.zooKeeperOnly
			h.record.Peers = c.peers
			noError(t, h.enter(c.phase))
			report, err := h.Rollback(t.Context())
			noError(t, err)
			expectEqual(t, len(report.Findings), c.warnings)
			expectEqual(t, h.record.Phase, rolledBack)
			expectEqual(t, listDir(t, h.disks[0].source, "a-0"), []string{segment})
		})
	}
}

// Taking the node's lock would create its directory again, which could not be moved onto the retired one.
func TestRollbackDoesNotRecreateARetiredDataDirectory(t *testing.T) {
	for _, p := range []phase{restored, rolledBack} {
		h := hostIn(t, p)
		d := h.disks[0]
		noError(t, moveAll([]string{d.data()}, h.retired(d)))
		_, err := h.Rollback(t.Context())
		noError(t, err)
		expectEqual(t, exists(d.data()), false)

		h.record.Rollbacks = 0
		noError(t, h.enter(p))
		_, err = h.Discard(confirmed)
		noError(t, err)
		expectEqual(t, exists(d.data()), false)
		expectEqual(t, h.record.Phase, rolledBack)
	}
}

func TestUnmountedDiskGetsNeitherAHomeNorAStartGuard(t *testing.T) {
	for _, p := range []phase{started, exported} {
		unmounted := t.TempDir()
		h := reopenHost(t, hostIn(t, p).disks[0].source, unmounted)
		var held locks
		noError(t, errors.Join(h.lockMigration(&held), h.setStartGuards()))
		held.release()
		expectEqual(t, listDir(t, unmounted), nil)
	}
}

// keysOf returns the keys of a node that has been a member since a Raft index, or not yet if that is 0.
func keysOf(t *testing.T, since id.Index) *trust.Keys {
	authority, err := trust.SharedAuthority("c", "s")
	noError(t, err)
	key, err := trust.NewKey()
	noError(t, err)
	own, err := authority.Sign(key.Public(), "d1001", since, time.Now())
	noError(t, err)
	keys := trust.New(key, own, []*x509.Certificate{authority.Certificate})
	keys.Signer = authority
	return keys
}

func marshal(t *testing.T, keys *trust.Keys) []byte {
	text, err := keys.Marshal()
	noError(t, err)
	return text
}

func TestRollbackRenewsOnlyAFirstCertificateOfItsOwnAuthority(t *testing.T) {
	withoutSigner := keysOf(t, 0)
	withoutSigner.Signer = nil
	for name, c := range map[string]struct {
		keys             *trust.Keys
		foreign, renewed bool
	}{
		"first":          {keys: keysOf(t, 0), renewed: true},
		"a member's":     {keys: keysOf(t, 5)},
		"the operator's": {keys: keysOf(t, 0), foreign: true},
		"no CA key":      {keys: withoutSigner},
	} {
		t.Run(name, func(t *testing.T) {
			r := &rollbackRun{rollback: reopenHost(t, t.TempDir()).newRollback()}
			r.record.ClusterID = "c"
			r.record.Rollback = &rollbackPort{
				Listen: "127.0.0.1:0", Directory: "d1001", Keys: marshal(t, c.keys), Foreign: c.foreign,
			}
			noError(t, r.openPort())
			defer r.close()
			conn, err := tls.Dial("tcp", r.commit.port.Addr().String(), c.keys.Client("d1001"))
			noError(t, err)
			defer conn.Close()
			expectEqual(t, !conn.ConnectionState().PeerCertificates[0].Equal(c.keys.Own.Leaf), c.renewed)
		})
	}
}

// mixedRollback returns a run of broker 1001, whose topics are named after its relation to them, and the
// decision that brokers 2 and 1001 have agreed on. Broker 3 was never adopted.
func mixedRollback(t *testing.T) (*rollbackRun, *rollbackDecision) {
	type ids = []id.BrokerID
	h := hostIn(t, started)
	z := withEnsemble(t, h)
	putZnode(z, "/brokers/topics/"+kafkameta.OffsetsTopic, `{"version":1,"partitions":{"0":[1001]}}`)
	h.record.Peers = map[id.BrokerID]string{2: "d2", 1001: "d1001"}
	h.record.Rollback = &rollbackPort{Peers: h.record.Peers}
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	for _, b := range (ids{2, 3, 1001}) {
		im.AddBroker(state.Broker{ID: b, Directory: id.DirectoryID(h.record.Peers[b])})
	}
	logs := map[string]kafkalog.Position{}
	for name, replicas := range map[string]ids{
		"led": {1001}, "followed": {2, 1001}, "late": {2, 1001}, "moved": {2}, kafkameta.TransactionsTopic: {1001},
	} {
		topicID := id.TopicID([]byte(fmt.Sprintf("%-16s", name)))
		noError(t, im.AddTopic(name, topicID, []state.Partition{{Replicas: replicas, ISR: replicas}}))
		logs[name+"-0"] = kafkalog.Position{}
		if name != "late" {
			dir := h.disks[0].data(partitionsDir, name+"-0")
			noError(t, errors.Join(os.Mkdir(dir, 0o700), log.WriteMetadata(vfs.OS(), dir, topicID)))
		}
	}
	noError(t, os.Mkdir(h.disks[0].data(partitionsDir, "deleted-0"), 0o700))
	var snapshot bytes.Buffer
	_, err := im.Finish().Snapshot().WriteTo(&snapshot)
	noError(t, err)
	d, err := h.newRollback().proposeRollback(t.Context(), func(id.BrokerID) (*rollbackOffer, error) {
		return &rollbackOffer{Index: 1, Snapshot: snapshot.Bytes(), Logs: logs}, nil
	})
	noError(t, err)
	return &rollbackRun{rollback: h.newRollback(), commit: &exchange[exportOffer, rollbackDecision]{}}, d
}

func TestExportCoversTheAssignedReplicasAndFollowsTheirLeaders(t *testing.T) {
	for want, change := range map[string]func(*rollbackRun, *rollbackDecision){
		"followed limited fetched, late limited fetched, led": func(*rollbackRun, *rollbackDecision) {},
		"followed limited, led": func(_ *rollbackRun, d *rollbackDecision) { // as release 0.2.0 decided
			d.Input.Present = nil
		},
		"followed, led": func(r *rollbackRun, d *rollbackDecision) { // a dry run
			r.commit = nil
			d.Leaders = nil
		},
	} {
		r, d := mixedRollback(t)
		change(r, d)
		view, plan, err := d.plan()
		noError(t, err)
		replicas, err := r.planExport(d, view, plan)
		noError(t, err)
		var got []string
		for _, e := range slices.Concat(replicas...) {
			text := e.Topic
			if e.Leader != nil {
				text += " limited"
			}
			if e.Fetch != nil {
				text += " fetched"
			}
			got = append(got, text)
		}
		slices.Sort(got)
		expectEqual(t, strings.Join(got, ", "), want)
	}
}

func TestRollbackWarnsOfUnadoptedBrokersAndOverwrittenRecords(t *testing.T) {
	r, d := mixedRollback(t)
	view, _, err := d.plan()
	noError(t, err)
	putFile(t, "kafka and more", r.disks[0].source, "a-0", segment)
	for _, overwrite := range []bool{false, true} {
		r.overwriteKafka = overwrite
		var findings Findings
		r.rollbackPeers(view, &findings)
		noError(t, findings.Err())
		expectMentions(t, findings, "broker 3 is not rolled back")
		expectEqual(t, strings.Contains(findings.String(), "replace those"), overwrite)
	}
	r.Without = []id.BrokerID{2}
	expectEqual(t, r.rollbackPeers(view, new(Findings)).Members, []id.DirectoryID{"d1001"})
}

func TestExportIsReusedOnlyWithAnIntactMarker(t *testing.T) {
	r := &rollbackRun{rollback: hostIn(t, started).newRollback()}
	d := &rollbackDecision{ID: 2} // without a snapshot, so a new export fails
	for marker, reused := range map[string]bool{`{"Decision":"2"}`: true, `{"Decision":"2","Report":7}`: false} {
		putFile(t, marker, r.file(stagedFile))
		putFile(t, "", r.file(exportDir), "a-0", segment)
		_, err := r.stage(t.Context(), d)
		expectEqual(t, err == nil, reused)
		expectEqual(t, exists(r.file(exportDir)), reused)
	}
}

func TestFollowerFailsIfItsLeaderCannotSupplyTheRecords(t *testing.T) {
	hosts := startExchanges(t, "s", "s")
	hosts[1].port.HandleLate(chunkMethod, new(rollbackRun).handleChunk)
	r := &rollbackRun{commit: &exchange[exportOffer, rollbackDecision]{port: hosts[0].port, peers: hosts[0].peers}}
	_, err := r.fetchChunk(t.Context(), 1, chunkRequest{Partition: "a-0"})
	expectError(t, err, "no longer has barnabas's log")

	hosts[0].port.Stop()
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	_, err = r.fetchChunk(interrupted, 1, chunkRequest{Partition: "a-0"})
	expectError(t, err, "cannot read the missing records")
}

func TestKeptFilesObstructOnlyALogThatNeedsTheirPlace(t *testing.T) {
	h := hostIn(t, started)
	first, second := h.disks[0], h.disks[1]
	obstacle := func(st stamp, name string, to disk) error {
		_, err := h.newRollback().files.staying(st, map[string]disk{name: to})
		return err
	}
	expectError(t, obstacle(restamp(t, h, "a-0/"+segment), "a-0", first), segment+" out of log.dirs")

	putFile(t, "", first.source, "a-0", "notes")
	noError(t, obstacle(restamp(t, h), "a-0", first))
	expectError(t, obstacle(restamp(t, h), "a-0", second), "notes out of log.dirs")

	outside := filepath.Join(t.TempDir(), "c-0", "log")
	putFile(t, "linked", outside, segment)
	noError(t, os.Symlink(outside, filepath.Join(first.source, "c-0")))
	noError(t, obstacle(restamp(t, h), "c-0", second))
}
