// Package testtool locates and runs the external programs that tests use: Kafka brokers and
// clients, ZooKeeper, kcat, and Python and Node clients. Need finds a Tool, and Process supervises
// a running one. The package downloads nothing: `make tools` fills <repository>/.tools, or
// BARNABAS_TOOLS if set.
//
// A missing tool skips the test, or fails it if CI=true, so that a green CI run means that every
// test ran. `go test -short` skips all tests that need a tool. For tests only.
package testtool

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Tool names an external dependency, either fetched by `make tools` or installed on the machine.
type Tool string

// The available tools. See Need for the path that each resolves to.
const (
	Java           Tool = "java"              // a JVM on PATH
	Kcat           Tool = "kcat"              // librdkafka's command line client, on PATH
	Gssapi         Tool = "gssapi"            // Kerberos for Kcat: a module of Cyrus SASL
	Chromium       Tool = "chromium"          // a headless browser, on PATH
	Kafka081       Tool = "kafka-0.8.1.1"     // org.apache.kafka:kafka_2.10:0.8.1.1: the first high-level consumer that is supported
	Kafka082       Tool = "kafka-0.8.2.2"     // org.apache.kafka:kafka_2.11:0.8.2.2: broker, tools and the high-level consumer
	Kafka090       Tool = "kafka-0.9.0.1"     // org.apache.kafka:kafka_2.11:0.9.0.1: the high-level consumer of that line
	Kafka0102      Tool = "kafka-0.10.2.2"    // org.apache.kafka:kafka_2.11:0.10.2.2: likewise
	Kafka111       Tool = "kafka-1.1.1"       // org.apache.kafka:kafka_2.11:1.1.1: the last line that speaks ZooKeeper and 0.8's protocol
	Kafka44        Tool = "kafka-4.4"         // Apache Kafka 4.4's tools and clients
	KafkaStreams44 Tool = "kafka-streams-4.4" // Kafka Streams of Apache Kafka 4.4, with RocksDB
	KafkaTiered44  Tool = "kafka-tiered-4.4"  // Kafka44 with the LocalTieredStorage plug-in
	SeaweedFS      Tool = "seaweedfs"         // an S3 server; see package s3test
	ZooKeeper395   Tool = "zookeeper-3.9.5"   // org.apache.zookeeper:zookeeper:3.9.5: server and client
	ZooKeeperC     Tool = "cli_mt"            // the shell of ZooKeeper's C client, where Debian puts it
	Kerby          Tool = "kerby-2.1.1"       // org.apache.kerby:kerb-simplekdc:2.1.1: a KDC
	Programs       Tool = "classes"           // our Java test programs of integration/rig/java, compiled against Kafka082
	Python         Tool = "venv"              // a Python with kazoo, kafka-python and confluent-kafka
	PyKafka        Tool = "pykafka"           // a Python with pykafka and the kazoo of its time
	Node           Tool = "node"              // Node.js with kafka-node and kafkajs
	Sarama         Tool = "sarama"            // a sarama group consumer: tools/sarama
	KafkaGo        Tool = "kafka-go"          // a kafka-go group consumer: tools/kafka-go
	Librdkafka     Tool = "librdkafka"        // librdkafka's source tree with its own tests built; only `make compat` fetches it
	KafkaGoTests   Tool = "kafka-go-tests"    // the folder of kafka-go's compiled tests; likewise
	KazooTests     Tool = "kazoo-tests"       // a Python that can run kazoo's own tests; likewise
)

// Download returns the folder of the unpacked chaos download to which this program belongs, or "".
// Its folder brokers holds the builds that a clone would compile.
//
// The chaos download is a prebuilt copy of the chaos tests, which runs without the repository.
func Download() string {
	program, err := os.Executable()
	if err != nil {
		return ""
	}
	dir := filepath.Dir(program)
	if _, err := os.Stat(filepath.Join(dir, "brokers", "barnabas-chaos")); err != nil {
		return ""
	}
	return dir
}

// Root returns the repository's root: the nearest folder above the test's with a go.mod. The chaos
// download has the same layout for the files that it needs.
func Root(t testing.TB) string {
	t.Helper()
	if dir := Download(); dir != "" {
		return dir
	}
	dir, err := os.Getwd()
	if err != nil {
		t.Fatalf("cannot determine the working directory: %v", err)
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
		up := filepath.Dir(dir)
		if up == dir {
			t.Fatal("no go.mod above the working directory: run the test inside the repository")
		}
		dir = up
	}
}

// Dir returns the folder that `make tools` fills.
func Dir(t testing.TB) string {
	t.Helper()
	if dir := os.Getenv("BARNABAS_TOOLS"); dir != "" {
		return dir
	}
	return filepath.Join(Root(t), ".tools")
}

// Need returns where the tool is: a file's path for Java, Kcat, ZooKeeperC, Gssapi, Chromium,
// Sarama, KafkaGo, SeaweedFS and the Pythons, the folder for Node (use it as the working directory or as NODE_PATH's
// parent), Librdkafka and Programs, and the folder of jars for the others. Without it the test is
// skipped by name, or failed when CI=true.
func Need(t testing.TB, tool Tool) string {
	t.Helper()
	if testing.Testing() && testing.Short() { // `make chaos` calls this outside a test binary
		t.Skipf("needs %s: skipped with -short", tool)
	}
	path, err := find(Dir(t), tool)
	if err == nil {
		return path
	}
	if dir := Download(); dir != "" && tool != Java {
		t.Fatalf("%s is missing: run %s/tools/fetch.sh %[1]s", tool, dir)
	}
	if os.Getenv("CI") == "true" {
		t.Fatalf("%s is missing, and with CI=true every test must run: %v", tool, err)
	}
	t.Skipf("needs %s (run `make tools`): %v", tool, err)
	return ""
}

func find(dir string, tool Tool) (string, error) {
	switch tool {
	case Java, Kcat, Chromium:
		return exec.LookPath(string(tool))
	case ZooKeeperC:
		return exec.LookPath("/usr/lib/zookeeper/bin/cli_mt")
	case Gssapi:
		modules, _ := filepath.Glob("/usr/lib/*/sasl2/libgssapiv2.so") // the pattern is valid
		if modules == nil {
			return "", os.ErrNotExist
		}
		return modules[0], nil
	case Python, PyKafka, KazooTests:
		path := filepath.Join(dir, string(tool), "bin", "python")
		_, err := os.Stat(path)
		return path, err
	case SeaweedFS:
		return exec.LookPath(filepath.Join(dir, string(tool), "bin", "weed"))
	case KafkaGoTests:
		path := filepath.Join(dir, string(tool))
		_, err := os.Stat(filepath.Join(path, "kafka-go.test"))
		return path, err
	case Sarama, KafkaGo:
		path := filepath.Join(dir, "bin", string(tool))
		_, err := os.Stat(path)
		return path, err
	case Librdkafka:
		path := filepath.Join(dir, string(tool))
		_, err := os.Stat(filepath.Join(path, "tests", "test-runner"))
		return path, err
	case Node:
		if _, err := exec.LookPath("node"); err != nil {
			return "", err
		}
		_, err := os.Stat(filepath.Join(dir, "node", "node_modules"))
		return filepath.Join(dir, "node"), err
	case Programs:
		path := filepath.Join(dir, "classes")
		_, err := os.Stat(filepath.Join(path, "HighLevelConsumer082.class"))
		return path, err
	}
	lib := filepath.Join(dir, string(tool), "lib")
	jars, err := filepath.Glob(filepath.Join(lib, "*.jar"))
	if err != nil {
		return "", err
	}
	if len(jars) == 0 {
		return "", fmt.Errorf("no jars in %s: %w", lib, os.ErrNotExist)
	}
	return lib, nil
}

// JavaCommand returns an unstarted command that runs class with lib's jars. For Programs, the class
// path is our test classes plus Kafka082. The JVM is tuned for low memory and fast startup, not for
// load, and is killed when ctx ends.
func JavaCommand(ctx context.Context, t testing.TB, lib Tool, class string, args ...string) *exec.Cmd {
	t.Helper()
	if lib == Programs {
		return ProgramCommand(ctx, t, Kafka082, class, args...)
	}
	return javaCommand(ctx, t, lib, filepath.Join(Need(t, lib), "*"), class, args...)
}

// AskJava feeds input lines to a Java program and returns its output, one line per input.
func AskJava(t testing.TB, lib Tool, program string, questions []string) []string {
	t.Helper()
	cmd := JavaCommand(t.Context(), t, lib, program)
	cmd.Stdin = strings.NewReader(strings.Join(questions, "\n") + "\n")
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	said := strings.Split(strings.TrimSpace(string(out)), "\n")
	if len(said) != len(questions) {
		t.Fatalf("%d output lines for %d inputs", len(said), len(questions))
	}
	return said
}

// ProgramCommand runs one of our Java test programs against a Kafka release: any from 0.8.1 to 1.1
// for Members, and Kafka082 for the others.
func ProgramCommand(ctx context.Context, t testing.TB, jars Tool, class string, args ...string) *exec.Cmd {
	t.Helper()
	path := Need(t, Programs) + string(os.PathListSeparator) + filepath.Join(Need(t, jars), "*")
	return javaCommand(ctx, t, jars, path, class, args...)
}

func javaCommand(ctx context.Context, t testing.TB, lib Tool, path, class string, args ...string) *exec.Cmd {
	t.Helper()
	if extra := logging(t, lib); extra != "" {
		path = extra + string(os.PathListSeparator) + path
	}
	argv := append([]string{"-Xmx256m", "-Xss512k", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto",
		// Java 25 otherwise warns of Kafka's native codecs and of sun.misc.Unsafe. Java 8 knows neither option.
		"-XX:+IgnoreUnrecognizedVMOptions", "--enable-native-access=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow",
		"-cp", path, class}, args...)
	return exec.CommandContext(ctx, Need(t, Java), argv...)
}

// logging returns a folder with the log configuration of the tool's logging library, warnings on
// standard error.
func logging(t testing.TB, lib Tool) string {
	t.Helper()
	dir := filepath.Join(Root(t), "internal", "testtool", "logging")
	if old, _ := filepath.Glob(filepath.Join(Need(t, lib), "log4j-1.2.*.jar")); len(old) > 0 {
		dir = filepath.Join(dir, "log4j1")
	} else {
		dir = filepath.Join(dir, "new")
	}
	if _, err := os.Stat(dir); err != nil {
		return ""
	}
	return dir
}
