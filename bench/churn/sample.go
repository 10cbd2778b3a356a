package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
)

const kib = 1024

// sample holds each gauge's values: one per node, or a single one for the cluster.
type sample map[string][]float64

func (s sample) String() string {
	var parts []string
	for _, g := range gauges {
		parts = append(parts, g.name+" "+formatValues(s[g.name]))
	}
	return strings.Join(parts, "; ")
}

func formatValues(values []float64) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprintf("%.0f", values), "[]"), " ", "/")
}

func takeSample(ctx context.Context, l *load, third int) (sample, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s := sample{}
	for i, addr := range l.cluster.Admin {
		if err := s.addNode(ctx, addr, fmt.Sprintf("node%d-third%d", i+1, third)); err != nil {
			return nil, fmt.Errorf("node %d: %w", i+1, err)
		}
	}
	groups, groupsErr := l.admin.ListGroups(ctx)
	ids, idsErr := l.admin.ListTransactions(ctx, nil, nil)
	s[groupCount], s[transactionalIDs] = []float64{float64(len(groups))}, []float64{float64(len(ids))}
	return s, errors.Join(groupsErr, idsErr)
}

// addNode appends a node's values, and saves its profiles under the given name.
func (s sample) addNode(ctx context.Context, addr, name string) error {
	for _, kind := range []string{"goroutine", "heap"} {
		profile, err := get(ctx, addr, "/debug/pprof/"+kind+"?gc=1")
		if err == nil && *profiles != "" {
			err = os.WriteFile(filepath.Join(*profiles, name+"."+kind), []byte(profile), 0o644)
		}
		if err != nil {
			return err
		}
	}
	// This second collection empties the sync.Pools. The text format ends with runtime.MemStats.
	heap, heapErr := get(ctx, addr, "/debug/pprof/heap?gc=1&debug=1")
	metrics, err := get(ctx, addr, "/metrics")
	if err = errors.Join(heapErr, err); err != nil {
		return err
	}
	var dir string
	if !scanLine(metrics, "barnabas_disk_size_bytes{dir=", "%q", &dir) {
		return errors.New("the metrics name no log directory")
	}
	values, err := diskUse(dir)
	values[metricSeries] = float64(strings.Count(metrics, "\n") - strings.Count("\n"+metrics, "\n#"))
	for _, g := range gauges {
		v, found := values[g.name]
		if g.line != "" {
			found = scanLine(metrics, g.line, "%g", &v) || scanLine(heap, g.line, "%g", &v)
		}
		if found { // only the controller exports cluster-wide metrics
			s[g.name] = append(s[g.name], v/max(g.unit, 1))
		}
	}
	return err
}

// scanLine parses the rest of the first line that starts with prefix.
func scanLine(text, prefix, format string, into any) bool {
	_, rest, _ := strings.Cut(text, "\n"+prefix)
	_, err := fmt.Sscanf(rest, format, into)
	return err == nil
}

// diskUse returns the gauges of a data directory, with sizes in bytes.
func diskUse(dir string) (map[string]float64, error) {
	use := map[string]float64{}
	return use, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) { // deleted during the walk
			return nil
		} else if err != nil {
			return err
		}
		use[fileCount]++
		switch size := float64(info.Size()); {
		case entry.IsDir():
		case strings.HasPrefix(name, "raft/snap"):
			use[raftSnapshots] += size
		case strings.HasPrefix(name, "raft/"):
			use[raftLog] += size
		case strings.Contains(name, "barnabas.journal."), strings.Contains(name, "barnabas.recovery"): // both grow to a limit
			use[journal] += size
		case strings.Contains(name, compactedTopic), strings.Contains(name, offsetsTopic):
			use[compactedLogs] += size
		case strings.Contains(name, steadyTopic):
			use[steadyLogs] += size
		default:
			use[otherFiles] += size
		}
		return nil
	})
}

func get(ctx context.Context, addr, path string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return "", err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return "", fmt.Errorf("GET %s: %s", path, res.Status)
	}
	body, err := io.ReadAll(res.Body)
	return string(body), err
}
