// Command generate makes the archive of a release's stored data that package formats tests. It runs the
// release's binary as a single node, and fills it through the Kafka and ZooKeeper ports:
//
//	go run ./integration/test/formats/generate BINARY integration/test/formats/testdata/VERSION.tar.zst
//
// With -migrate JARS, the node does not begin empty. It adopts a Kafka 1.1.1 that runs from the jars in that
// directory, and later recovers a log with a corrupt transaction marker. That needs java in PATH.
package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/integration/test/formats"
)

func main() {
	jars := flag.String("migrate", "", "begin with a migration from the Kafka 1.1.1 whose jars are in this directory")
	flag.Parse()
	if flag.NArg() != 2 || !strings.HasSuffix(flag.Arg(1), formats.ArchiveSuffix) {
		fmt.Fprintln(os.Stderr, "usage: generate [-migrate JARS] BINARY VERSION"+formats.ArchiveSuffix)
		os.Exit(2)
	}
	if err := run(flag.Arg(0), *jars, flag.Arg(1)); err != nil {
		fmt.Fprintln(os.Stderr, "generate:", err)
		os.Exit(1)
	}
}

func run(binary, jars, archive string) error {
	if _, err := os.Stat(archive); err == nil {
		return fmt.Errorf("%s exists: a release keeps its archive, so remove it first if it is wrong", archive)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	binary, err := filepath.Abs(binary)
	if err == nil && jars != "" {
		jars, err = filepath.Abs(jars)
	}
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "barnabas-format-")
	if err != nil {
		return err
	}
	samples := filepath.Join(work, "samples")
	if err := makeSamples(ctx, &node{binary: binary, dir: work, configuration: configuration}, jars, samples); err != nil {
		return fmt.Errorf("%w (the node's logs and data are in %s)", err, work)
	}
	if err := checkNoPath(samples, filepath.Base(work)); err != nil {
		return err
	}
	packed, err := formats.Pack(samples)
	if err != nil {
		return err
	}
	if err := os.WriteFile(archive, packed, 0o644); err != nil {
		return err
	}
	fmt.Printf("wrote %d bytes to %s\n", len(packed), archive)
	return os.RemoveAll(work)
}

// makeSamples puts the files of the archive into the directory samples. jars is empty unless the node is migrated.
func makeSamples(ctx context.Context, n *node, jars, samples string) (err error) {
	if err := os.Mkdir(samples, 0o755); err != nil {
		return err
	}
	defer n.kill()
	contents := &formats.Contents{
		Topics: map[string]*formats.Topic{}, Offsets: map[string]map[string]formats.Offset{},
		OffsetZnodes: map[string]string{}, Znodes: map[string]formats.Znode{}, Users: map[string]formats.User{},
	}
	save := func(name string) error {
		text, err := json.MarshalIndent(contents, "", " ")
		if err != nil {
			return err
		}
		to := filepath.Join(samples, name)
		return errors.Join(os.WriteFile(to+formats.ContentsSuffix, text, 0o644), n.copyData(ctx, to))
	}

	migrated := jars != ""
	if migrated {
		err = n.migrate(ctx, jars, contents)
	} else {
		err = n.initialize(ctx)
	}
	if err != nil {
		return err
	}
	first, err := connect(ctx, contents)
	if err != nil {
		return err
	}
	defer first.close()
	if migrated {
		if err := first.abortTransaction(); err != nil {
			return err
		}
	}
	if err := first.fill(formats.Stopped); err != nil {
		return err
	}
	first.close()
	time.Sleep(3 * time.Second) // a new node writes some files in the background, such as its second copy of the vote
	if err := n.stop(); err != nil {
		return err
	}
	if migrated {
		if err := n.skipMarker(ctx); err != nil {
			return err
		}
	}
	if err := save(formats.Stopped); err != nil {
		return err
	}

	if err := n.start(); err != nil {
		return err
	}
	if err := n.awaitReady(ctx); err != nil {
		return err
	}
	// A backup takes a snapshot, so it comes after the first sample, whose log entries must all be replayed.
	if err := n.backUp(ctx, filepath.Join(samples, formats.Backup)); err != nil {
		return err
	}
	second, err := connect(ctx, contents)
	if err != nil {
		return err
	}
	defer second.close()
	if err := second.forceSnapshot(n.hasSnapshot); err != nil {
		return err
	}
	if err := second.fill(formats.Killed); err != nil {
		return err
	}
	if err := second.leaveTransactionOpen(formats.Killed); err != nil {
		return err
	}
	n.kill()
	return save(formats.Killed)
}

// checkNoPath fails if a file below dir names the node's working directory, which the test will not have.
func checkNoPath(dir, workName string) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if unpacked, gzipErr := gzip.NewReader(bytes.NewReader(data)); gzipErr == nil { // some files of a migration
			data, err = io.ReadAll(unpacked)
		}
		if bytes.Contains(data, []byte(workName)) {
			return fmt.Errorf("%s contains a path of this machine, which must not be committed", path)
		}
		return err
	})
}
