package migration

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// report ends the test if there are problems.
func (c *cluster) report(problems []string) {
	c.t.Helper()
	if slices.Sort(problems); len(problems) > 0 {
		c.t.Fatalf("%d problems:\n%s", len(problems), strings.Join(problems[:min(len(problems), 15)], "\n"))
	}
}

// differences lists the entries of want that got lacks or has with another value.
func differences[K, V comparable](want, got map[K]V) (problems []string) {
	for k, v := range want {
		if now, ok := got[k]; !ok {
			problems = append(problems, fmt.Sprintf("%v is missing", k))
		} else if now != v {
			problems = append(problems, fmt.Sprintf("%v was %v and is %v", k, v, now))
		}
	}
	return problems
}

// listOffset returns the log start offset (-2) or the last stable offset (-1).
func (c *cluster) listOffset(client *kgo.Client, topic string, partition int32, which int64) (offset int64) {
	c.t.Helper()
	c.eventually(func() error {
		req, p := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = partition, which
		req.IsolationLevel, req.Topics = 1, []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
		resp, err := req.RequestWith(c.context(), client)
		if err != nil {
			return fmt.Errorf("%s-%d: %w", topic, partition, err)
		}
		got := resp.Topics[0].Partitions[0]
		offset = append(got.OldStyleOffsets, got.Offset)[0]
		return kerr.ErrorForCode(got.ErrorCode)
	})
	return offset
}

// read returns the committed records of those of the topics that exist.
func (c *cluster) read(topics ...string) map[position]record {
	c.t.Helper()
	client := c.client(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(50*time.Millisecond))
	defer client.Close()
	records, ends, starts := map[position]record{}, map[position]int64{}, map[string]map[int32]kgo.Offset{}
	for _, topic := range topics {
		for p := range int32(len(c.topics[topic])) {
			if p == 0 {
				starts[topic] = map[int32]kgo.Offset{}
			}
			start := c.listOffset(client, topic, p, -2)
			starts[topic][p] = kgo.NewOffset().At(start)
			if end := c.listOffset(client, topic, p, -1); end > start {
				ends[position{topic, p, 0}] = end
			}
		}
	}
	client.AddConsumePartitions(starts)
	var last error
	for ctx := c.context(); len(ends) > 0; {
		fetches := client.PollFetches(ctx)
		if errors.Is(fetches.Err(), context.DeadlineExceeded) {
			c.t.Fatalf("could not read up to %v: %v", ends, last)
		}
		last = cmp.Or(fetches.Err(), last)
		for _, r := range fetches.Records() {
			if !r.Attrs.IsControl() {
				records[position{r.Topic, r.Partition, r.Offset}] = record{string(r.Key), string(r.Value), max(r.Timestamp.UnixMilli(), 0)}
			}
			if partition := (position{r.Topic, r.Partition, 0}); r.Offset+1 >= ends[partition] {
				delete(ends, partition)
			}
		}
	}
	return records
}

// history returns the records of the topics that no client writes to. Of the compacted topic it keeps the latest of each key.
func (c *cluster) history() map[position]record {
	c.t.Helper()
	records, latest := c.read("codecs", "compacted", "empty", "mixed", "trimmed", "pending", "diverged", "created"), map[string]int64{}
	for at, r := range records {
		if at.topic == "compacted" {
			latest[r.key] = max(latest[r.key], at.offset)
		}
	}
	for at, r := range records {
		if at.topic == "compacted" && at.offset < latest[r.key] {
			delete(records, at)
		}
	}
	return records
}

// committed returns a group's offset from where the group stores it.
func (c *cluster) committed(group, topic string, partition int32) (offset int64) {
	c.t.Helper()
	if strings.HasSuffix(group, "zookeeper") {
		conn := c.zookeeper()
		defer conn.Close()
		c.eventually(func() error {
			data, _, err := conn.Get(fmt.Sprintf("%s/consumers/%s/offsets/%s/%d", c.Chroot, group, topic, partition))
			if err == nil {
				offset, err = strconv.ParseInt(string(data), 10, 64)
			}
			return err
		})
		return offset
	}
	client := c.client()
	defer client.Close()
	c.eventually(func() error {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Group, req.Topics = group, []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{partition}}}
		resp, err := req.RequestWith(c.context(), client)
		if err != nil || len(resp.Topics) == 0 {
			return fmt.Errorf("offsets of %s: %+v, %v", group, resp, err)
		}
		got := resp.Topics[0].Partitions[0]
		offset = got.Offset
		if got.ErrorCode == kerr.UnknownTopicOrPartition.Code { // 0.8 reports a missing offset this way
			return nil
		}
		return kerr.ErrorForCode(got.ErrorCode)
	})
	return offset
}

// metadata returns what must be equal before and after a migration, as far as the Kafka release exposes it.
func (c *cluster) metadata() map[string]string {
	c.t.Helper()
	admin, conn := kadm.NewClient(c.client()), c.zookeeper()
	defer admin.Close()
	defer conn.Close()
	m, err := admin.Metadata(c.context())
	c.must(err)
	facts := map[string]string{}
	if c.Release.AtLeast("0.10.2.2") {
		facts["cluster id"] = m.Cluster
	}
	znodes := []string{"/application/settings"}
	if c.security != nil {
		znodes = append(znodes, c.Chroot+"/config/clients/reports")
	}
	if c.hasTransactions() {
		znodes = append(znodes, c.Chroot+"/config/brokers/<default>")
	}
	for topic := range c.topics {
		if c.Release.AtLeast("2.8.2") {
			facts["id of "+topic] = m.Topics[topic].ID.String()
		}
		znodes = append(znodes, c.Chroot+"/config/topics/"+topic, c.Chroot+"/brokers/topics/"+topic)
	}
	for _, znode := range znodes {
		var fields struct {
			Colour             string
			Config, Partitions object
		}
		data, _, err := conn.Get(znode)
		if err = cmp.Or(err, json.Unmarshal(data, &fields)); err != nil {
			c.t.Fatalf("%s: %v", znode, err)
		}
		facts[znode] = fmt.Sprint(fields.Colour, fields.Partitions)
		for key, value := range fields.Config {
			facts[znode+" "+key] = fmt.Sprint(value)
		}
	}
	for _, group := range []string{"idle-kafka", "idle-zookeeper"} {
		facts["offset of "+group] = fmt.Sprint(c.committed(group, "codecs", 0))
	}
	return facts
}

// checksums returns the SHA-256 of each of Kafka's and ZooKeeper's files.
func (c *cluster) checksums() map[string]string {
	c.t.Helper()
	sums := map[string]string{}
	for _, h := range c.Hosts {
		for _, root := range append([]string{h.Config, h.ZooConfig, h.ZooData}, h.LogDirs...) {
			if root == "" {
				continue
			}
			c.must(filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
				if err == nil && strings.HasPrefix(entry.Name(), ownDirectory) {
					return fs.SkipDir
				}
				if err != nil || entry.Name() == ".lock" || !entry.Type().IsRegular() {
					return err
				}
				data, err := os.ReadFile(path)
				sums[path] = fmt.Sprintf("%x", sha256.Sum256(data))
				return err
			}))
		}
	}
	return sums
}
