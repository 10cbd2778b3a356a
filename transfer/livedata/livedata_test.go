package livedata

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestResolve(t *testing.T) {
	t.Chdir(t.TempDir())
	for file, content := range map[string]string{
		"first/__barnabas-0/migration/state.json":        `{"phase":"started"}`,
		"first/__barnabas-0/data/partitions/a-0/0.log":   "",
		"first/__barnabas-0/data/partitions/new-0/0.log": "",
		"first/__barnabas-0/data/raft/log":               "",
		"first/a-0/0.log":                                "",
		"first/deleted-0/0.log":                          "",
		"first/node-2/meta.properties":                   "",
		"second/__barnabas-1/data/partitions/b-0/0.log":  "",
		"emptied/__barnabas-1/data/set-aside/1/file":     "",
		"aborted/__barnabas-0/migration/state.json":      `{"phase":"prepared"}`,
		"aborted/__barnabas-0/data/partitions/a-0/0.log": "",
		"returned/__barnabas-1/migration/retired/file":   "",
	} {
		err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(content), 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range map[string]string{ // empty means unchanged
		"first/":                  "first/__barnabas-0/data",
		"first/__barnabas-0":      "first/__barnabas-0/data",
		"first/raft":              "first/__barnabas-0/data/raft",
		"first/a-0":               "first/__barnabas-0/data/partitions/a-0",
		"first/a-0/0.log":         "first/__barnabas-0/data/partitions/a-0/0.log",
		"first/new-0":             "first/__barnabas-0/data/partitions/new-0",
		"first/partitions/a-0":    "first/__barnabas-0/data/partitions/a-0",
		"second":                  "second/__barnabas-1/data",
		"emptied/set-aside/1":     "emptied/__barnabas-1/data/set-aside/1",
		"first/__barnabas-0/data": "",
		"first/node-2":            "",
		"aborted":                 "",
		"returned":                "",
		"missing":                 "",
	} {
		if want == "" {
			want = path
		} else {
			want, _ = filepath.Abs(want)
		}
		got, err := Resolve(path)
		if got != want || err != nil {
			t.Errorf("%s: got %s, %v; want %s", path, got, err, want)
		}
	}
	_, err := Resolve("first/deleted-0")
	if !errors.Is(err, ErrStale) {
		t.Errorf("a partition that only Kafka has: got %v", err)
	}
}
