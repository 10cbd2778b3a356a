package takeover

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/transfer/migrate/ignored"
)

// JVM describes how a Kafka or ZooKeeper server was started. It may hold secrets.
type JVM struct {
	PID       int       `json:"pid"`
	Started   time.Time `json:"started"`
	OpenFiles uint64    `json:"openFiles,omitempty"` // the soft limit
	Dir       string    `json:"dir"`

	// File is the absolute path of the configuration file. It is empty if the server's own arguments
	// are unknown, because the command line is truncated or has an unknown main class.
	File      string            `json:"file,omitempty"`
	Overrides map[string]string `json:"overrides,omitempty"` // by lower-case key
	System    map[string]string `json:"system,omitempty"`    // -D
	Agents    []Agent           `json:"agents,omitempty"`
	Tuning    []string          `json:"tuning,omitempty"` // -X and -XX

	// ArgumentsError says why an @FILE argument could not be read. It is not stored.
	ArgumentsError error `json:"-"`

	environment map[string]string
}

// Agent is a -javaagent, -agentlib or -agentpath option.
type Agent struct {
	Path    string `json:"path"`
	Options string `json:"options,omitempty"`
}

// truncatedLength is the number of bytes of a command line that Linux shows before version 4.2.
const truncatedLength = 4096

// IsKafkaClass reports whether an argument is the main class of a Kafka broker.
func IsKafkaClass(arg string) bool {
	return slices.Contains([]string{"kafka.Kafka", "io.confluent.support.metrics.SupportedKafka", "com.cloudera.kafka.wrap.Kafka"}, arg)
}

func isServerClass(arg string) bool {
	return IsKafkaClass(arg) || strings.HasPrefix(arg, "org.apache.zookeeper.server.")
}

// IsJava reports whether a command line is that of the Java launcher.
func IsJava(args []string) bool {
	return len(args) > 0 && strings.HasPrefix(filepath.Base(args[0]), "java")
}

// ParseJVM reads the command line, including the program's name, and the environment of a process
// that runs in dir. ok is false if that is neither Java nor a known server.
func ParseJVM(args, environ []string, dir string) (j JVM, ok bool) {
	if !IsJava(args) && !slices.ContainsFunc(args, isServerClass) {
		return JVM{}, false
	}
	j = JVM{Dir: dir, Overrides: map[string]string{}, System: map[string]string{}, environment: map[string]string{}}
	for _, pair := range environ {
		name, value, _ := strings.Cut(pair, "=")
		j.environment[name] = value
	}
	variable := func(name string) []string { return splitWords(j.environment[name]) }
	// The last argument of a truncated command line may be incomplete, and overrides may be missing after it.
	truncated := len(strings.Join(args, " ")) == truncatedLength
	args = args[1:]
	if truncated && len(args) > 0 {
		args = args[:len(args)-1]
	}
	options, err := j.expandFiles(slices.Concat(variable("JDK_JAVA_OPTIONS"), args))
	j.ArgumentsError = err
	main := slices.IndexFunc(options, isServerClass)
	if main >= 0 {
		j.readServerArguments(options[main+1:])
		options = options[:main]
	} else { // Kafka's scripts put these options after the long class path
		options = slices.Concat(variable("KAFKA_OPTS"), options)
	}
	if truncated {
		j.File = ""
	}
	// This is the JVM's order of precedence: a later definition of a system property replaces an earlier one.
	for _, option := range slices.Concat(variable("JAVA_TOOL_OPTIONS"), options, variable("_JAVA_OPTIONS")) {
		j.readOption(option)
	}
	return j, true
}

var (
	word        = lazyregexp.New(`(?:"[^"]*"|'[^']*'|[^\s"'])+`)
	quotedText  = lazyregexp.New(`"([^"]*)"|'([^']*)'`)
	commentLine = lazyregexp.New(`(?m)(?:^|\s)(#.*)`)
)

// splitWords splits options at white space outside quotes, and removes the quotes.
func splitWords(text string) (words []string) {
	for _, w := range word.FindAllString(text, -1) {
		words = append(words, quotedText.ReplaceAllString(w, "$1$2"))
	}
	return words
}

// expandFiles replaces each @FILE argument with the file's content, as Java does since version 9.
func (j JVM) expandFiles(args []string) (expanded []string, _ error) {
	for _, arg := range args {
		name, isFile := strings.CutPrefix(arg, "@")
		if !isFile {
			expanded = append(expanded, arg)
			continue
		}
		text, err := textfile.ReadCommented(j.Path(name), commentLine)
		if err != nil {
			return expanded, err // without the main class, so that the arguments count as unknown
		}
		expanded = append(expanded, splitWords(commentLine.ReplaceAllString(text, ""))...)
	}
	return expanded, nil
}

// readServerArguments accepts the spellings of Kafka's option parser: one or two hyphens, any
// abbreviation, and the value after an equals sign.
func (j *JVM) readServerArguments(args []string) {
	if len(args) == 0 {
		return
	}
	j.File = j.Path(args[0])
	for i := 1; i < len(args); i++ {
		flag, pair, attached := strings.Cut(args[i], "=")
		name := strings.TrimLeft(flag, "-")
		isOverride := name != flag && name != "" && strings.HasPrefix("override", name)
		if !isOverride {
			continue
		}
		if !attached && i+1 < len(args) {
			i++
			pair = args[i]
		}
		key, value, _ := strings.Cut(pair, "=")
		if key != "" && ignored.IsSpelledForKafka(key) { // Kafka ignores the others, so the node must not get them
			j.Overrides[strings.ToLower(key)] = strings.TrimSpace(value)
		}
	}
}

func (j *JVM) readOption(option string) {
	name, value, _ := strings.Cut(option, "=")
	kind, path, _ := strings.Cut(name, ":")
	switch {
	case strings.HasPrefix(name, "-D"):
		j.System[name[len("-D"):]] = value
	case kind == "-javaagent", kind == "-agentpath", kind == "-agentlib":
		agent := Agent{j.Path(path), value}
		if !slices.Contains(j.Agents, agent) {
			j.Agents = append(j.Agents, agent)
		}
	case strings.HasPrefix(name, "-X"):
		j.Tuning = append(j.Tuning, name)
	}
}

// Known reports whether j describes a process.
func (j JVM) Known() bool { return j.Dir != "" }

// JAAS returns the absolute path of the JAAS file, or "".
func (j JVM) JAAS() string {
	location := strings.TrimPrefix(j.System[javaconf.JAASProperty], "=")
	return j.Path(strings.TrimPrefix(location, "file:"))
}

// exporterOptions matches [host:]port:file.
var exporterOptions = lazyregexp.New(`^(?:([\w.-]+|\[.+\]):)?(\d{1,5}):(.+)$`)

// exporterName matches the name of jmx_exporter's jar or of its rules file. Either is often renamed.
var exporterName = lazyregexp.New(`(?i)jmx|prometheus|exporter|\.ya?ml$`)

// Exporter returns the address and the rules file of Prometheus's jmx_exporter. ok is false for any
// other agent.
func (a Agent) Exporter() (listener, rules string, ok bool) {
	m := exporterOptions.FindStringSubmatch(a.Options)
	if m == nil || !exporterName.MatchString(a.Path+" "+m[3]) {
		return "", "", false
	}
	return m[1] + ":" + m[2], m[3], true
}
