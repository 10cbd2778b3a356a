package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

var (
	seed     = flag.Uint64("seed", rand.Uint64()>>32, "seed for the fault plan and the workload; the same seed injects the same faults")
	total    = flag.Duration("time", 2*time.Minute, "how long to inject faults, such as 90s or 10m; with -shrink, the time limit (15m by default)")
	toShrink = flag.String("shrink", "", "the file of a failed plan, such as chaos-results/plan.yaml, to rerun with fewer faults")
	faults   = flag.String("faults", "", "comma-separated fault types (default: all)")
	scenario = flag.String("scenario", "",
		"run fixed scenarios instead of random faults: a YAML or JSON file, all, or any of "+strings.Join(scenarioNames(), ","))
	rate     = flag.Int("rate", 200, "records per second for each of the two producers")
	app      = flag.String("app", "", "shell command of an application to test")
	wait     = flag.Bool("wait", false, "wait for an application that is started elsewhere")
	topic    = flag.String("topic", "", "the topic that the application consumes (default: input)")
	input    = flag.String("input", "", "a file with the topic's records, one per line (default: generated)")
	produces = flag.String("produces", "", "the topic to which the application produces, if it consumes none")
	results  = flag.String("results", "", "shell command that lists the records which the application has stored")
	reset    = flag.String("reset", "", "shell command that removes what the application stored in an earlier run")
	lines    = flag.String("lines", "", "regular expression for the application's lines that report a success")
	failures = flag.String("failures", "", "regular expression for the application's lines that report a failure")
	filter   = flag.String("filter", "", "regular expression for the input values that the application must pass on")
	identity = flag.String("id", "", "regular expression that identifies a record in input and output")
	allow    = flag.String("allow", "", "comma-separated checks of the application that do not fail the run")
	adopted  = flag.String("adopted", "", "use the defaults of a cluster migrated from this Kafka release, such as 1.1.1")
	against  = flag.String("against", "",
		"comma-separated systems to compare with: kafka-1.1.1, kafka-4.4, a release such as 0.6.0, or the path of a barnabas binary")
	disk     = flag.String("disk", "", "run the ordinary binary on real file systems, ext4 or xfs; needs root")
	set      = flag.String("set", "", "space-separated broker settings, such as flush.on.ack=false")
	pageFile = flag.String("report", "chaos.html", "path of the HTML report; the other results are in a directory beside it")

	selected backend   // by -kafka and -disk
	rivals   []backend // by -against
)

func isSet(name string) (set bool) {
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
}

// makeVariable matches an argument such as TIME=30s.
var makeVariable = regexp.MustCompile(`(?s)^([A-Z]+)=(.*)$`)

// parseArguments accepts flags, and the variables of `make chaos` in their place.
func parseArguments() {
	flag.BoolFunc("kafka", "test Apache Kafka instead: -kafka=4.4, or -kafka=1.1.1 with ZooKeeper", selected.setKafka)
	flag.Parse()
	for makeVariable.MatchString(flag.Arg(0)) {
		parts := makeVariable.FindStringSubmatch(flag.Arg(0))
		asFlag := "-" + strings.ToLower(parts[1]) + "=" + parts[2]
		_ = flag.CommandLine.Parse(append([]string{asFlag}, flag.Args()[1:]...)) // exits after an error
	}
	selected.fileSystem = *disk
	switch {
	case flag.NArg() > 0:
		usageError("unexpected argument %q: separate list items with commas, without spaces", flag.Arg(0))
	case *rate < 1:
		usageError("the rate must be at least 1")
	case *app == "" && !*wait && *topic+*input+*produces+*results+*reset+*lines+*failures+*filter+*identity+*allow != "":
		usageError("TOPIC, INPUT, PRODUCES, RESULTS, RESET, LINES, FAILURES, FILTER, ID and ALLOW need APP or WAIT")
	case *against != "" && (selected.kafka || *disk != ""):
		usageError("AGAINST runs each system on ordinary disks: leave out KAFKA and DISK")
	case *toShrink != "" && slices.ContainsFunc([]string{"scenario", "faults", "app", "wait", "against"}, isSet):
		usageError("SHRINK reruns one saved plan on one system: leave out SCENARIO, FAULTS, APP, WAIT and AGAINST")
	case *app != "" && *wait:
		usageError("leave out APP or WAIT")
	case selected.kafka && *disk != "":
		usageError("real disks are not supported with Apache Kafka: leave out DISK or KAFKA")
	}
	if *against != "" {
		selected, rivals = comparedSystems(*against)
	}
}

func usageError(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "chaos: "+format+"\n", args...)
	os.Exit(2)
}

// flagOverrides collects the flags that change a plan.
func flagOverrides() overrides {
	o := overrides{seed: *seed, forceSeed: isSet("seed"), settings: settings(), adopted: *adopted, input: *input, identity: *identity}
	if isSet("rate") {
		o.rate = *rate
	}
	if *app != "" || *wait {
		o.app = &plan.App{
			Command: *app, External: *wait, Dir: absolute(".", ""), Topic: *topic, Produces: *produces,
			Results: *results, Reset: *reset, Filter: *filter, Lines: *lines, Failures: *failures,
			Allow: strings.Fields(strings.ReplaceAll(*allow, ",", " ")),
		}
	}
	return o
}

// settings parses the -set flag.
func settings() map[string]string {
	all := map[string]string{}
	for setting := range strings.FieldsSeq(*set) {
		key, value, ok := strings.Cut(setting, "=")
		if !ok || key == "" {
			usageError("invalid setting %q: write key=value, and separate settings with spaces", setting)
		}
		all[key] = value
	}
	return all
}

// reproduction returns the command that repeats a run. how holds the variables that select its plan.
func reproduction(j *job, how string) string {
	command := fmt.Sprint(runner(), " SEED=", j.Seed, how)
	for _, name := range []string{"rate", "disk", "set", "adopted", "against", "app", "wait", "topic", "input",
		"produces", "results", "reset", "lines", "failures", "filter", "id", "allow"} {
		if isSet(name) {
			command += variable(strings.ToUpper(name), flag.Lookup(name).Value.String())
		}
	}
	return command + variable("KAFKA", selected.kafkaVersion()) + variable("PLANT", os.Getenv("PLANT"))
}

// onSavedPlan returns the command that passes a saved plan to SCENARIO or SHRINK. The plan holds all but the system.
func onSavedPlan(name, file string) string {
	return runner() + variable(name, file) + variable("DISK", *disk) + variable("KAFKA", selected.kafkaVersion()) + variable("PLANT", os.Getenv("PLANT"))
}

// runner returns the command that starts this program.
func runner() string {
	if testtool.Download() != "" {
		return os.Args[0]
	}
	return "make chaos"
}

var shellWord = regexp.MustCompile(`^[\w,./=-]+$`)

// variable returns an argument for make with a leading space, or "" if the value is empty.
func variable(name, value string) string {
	if value == "" {
		return ""
	}
	if !shellWord.MatchString(value) {
		value = "'" + strings.ReplaceAll(value, "'", `'\''`) + "'"
	}
	return " " + name + "=" + value
}
