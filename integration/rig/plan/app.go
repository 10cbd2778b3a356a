package plan

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// App is a user's program. It consumes Topic, or produces to Produces, or does neither.
type App struct {
	Name      string   `json:"name"`
	Command   string   `json:"command,omitempty"`  // for sh
	External  bool     `json:"external,omitempty"` // the user starts it, so it has no Command
	Dir       string   `json:"dir,omitempty"`      // its working directory
	Instances int      `json:"instances,omitempty"`
	Topic     string   `json:"topic,omitempty"`    // that it consumes, or None
	Produces  string   `json:"produces,omitempty"` // the topic that must hold the records that its output names
	Group     string   `json:"group,omitempty"`    // empty detects it
	Output    string   `json:"output,omitempty"`   // Stdout, Stderr, topic:NAME or None; empty is Stdout if it names a record, or else Stderr
	Results   string   `json:"results,omitempty"`  // a command that lists all output so far; it replaces Output
	Reset     string   `json:"reset,omitempty"`    // a command that removes the results of an earlier run
	Lines     string   `json:"lines,omitempty"`    // a regular expression for the lines of output that count
	Filter    string   `json:"filter,omitempty"`   // a regular expression for the input values that it must pass on
	Failures  string   `json:"failures,omitempty"` // a regular expression for the lines that report a failure
	Buffered  bool     `json:"buffered,omitempty"` // the run must not turn off the buffering of its output
	Timeout   Duration `json:"timeout,omitempty"`  // without progress, while it starts or catches up
	Allow     []string `json:"allow,omitempty"`    // AppChecks that do not fail the run
	Forbid    []string `json:"forbid,omitempty"`   // AppChecks that do
	Check     string   `json:"check,omitempty"`    // a command that must succeed after the application has stopped
	Listener  Listener `json:"listener,omitzero"`
}

// Listener is how an application connects to the brokers. The zero value is PLAINTEXT.
type Listener struct {
	Protocol string `json:"protocol,omitempty"`
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
	Keystore string `json:"keystore,omitempty"` // a PEM file with the brokers' key and certificates; empty generates them
}

// HasTLS reports whether the listener requires TLS.
func (l Listener) HasTLS() bool { return strings.HasSuffix(l.Protocol, "SSL") }

// HasSASL reports whether the listener requires SASL.
func (l Listener) HasSASL() bool { return strings.HasPrefix(l.Protocol, "SASL_") }

// validate fills in the default credentials.
func (l *Listener) validate(m *Mistakes, at string) {
	protocols := []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}
	m.Require(slices.Contains(protocols, l.Protocol), at+"/protocol", "%v", unknown("protocol", l.Protocol, protocols))
	m.Require(l.HasTLS() || l.Keystore == "", at+"/keystore", "keystore needs the protocol SSL or SASL_SSL")
	m.Require(l.HasSASL() || l.User+l.Password == "", at, "user and password need the protocol SASL_PLAINTEXT or SASL_SSL")
	if l.HasSASL() {
		l.User, l.Password = cmp.Or(l.User, "chaos"), cmp.Or(l.Password, "chaos-secret")
	}
}

// The values of App.Output that name a stream.
const Stdout, Stderr = "stdout", "stderr"

// AppChecks names the checks of an application.
var AppChecks = []string{"lost", "repeated", "reordered", "behind", "crashes", "pauses", "rebalances", "rewinds", "jumps", "zombies", "check"}

// OutputTopic returns the topic to which the application copies records, or "".
func (a App) OutputTopic() string {
	if name, ok := strings.CutPrefix(a.Output, "topic:"); ok {
		return name
	}
	return ""
}

// Prints reports whether the run looks for records in what the application prints.
func (a App) Prints() bool {
	return !a.External && a.Results == "" && slices.Contains([]string{"", Stdout, Stderr}, a.Output)
}

// StartsLate reports whether an instance, numbered from 1, waits for a start-app event.
func (p Plan) StartsLate(app string, instance int) bool {
	return slices.ContainsFunc(p.Events, func(e Event) bool {
		if e.Kind != "start-app" {
			return false
		}
		target, _ := p.instance(e)
		selectsInstance := target.Number == 0 || target.Number == instance
		return target.Name == app && selectsInstance
	})
}

// validateApp also adds the topics that the application writes, and its input topic if the plan declares none.
func (p *Plan) validateApp(m *Mistakes, i int, declared []string) {
	a, at := &p.Apps[i], fmt.Sprint("/apps/", i)
	a.Name = cmp.Or(a.Name, "app")
	m.Require(validName.MatchString(a.Name), at+"/name", "a name consists of letters, digits, '.', '_' and '-'")
	m.Require(!slices.ContainsFunc(p.Apps[:i], func(b App) bool { return b.Name == a.Name }), at+"/name", "two applications are named %s", a.Name)
	m.Require(a.External == (a.Command == ""), at, "an application needs either a command or `external: true`")
	m.Require(a.Instances <= maxInstances, at+"/instances", "instances must be 1 to %d", maxInstances)
	a.Instances = min(max(a.Instances, 1), maxInstances)
	if a.Produces != "" {
		a.Topic = cmp.Or(a.Topic, None)
		m.Require(a.Topic == None && a.OutputTopic() == "", at+"/produces", "an application that copies records has `output: topic:NAME` instead of produces")
	} else if a.Topic == None && a.OutputTopic() == "" {
		a.Produces = p.onlyUnfedTopic()
	}
	if len(declared) > 0 {
		a.Topic = cmp.Or(a.Topic, declared[0])
		m.Require(a.Topic == None || slices.Contains(declared, a.Topic), at+"/topic", "%v, none", unknown("topic", a.Topic, declared))
	}
	a.Topic = cmp.Or(a.Topic, "input")
	for _, name := range []string{a.Topic, a.OutputTopic(), a.Produces} {
		if name != "" && name != None && !slices.Contains(p.topicNames(), name) {
			p.Topics = append(p.Topics, Topic{Name: name})
		}
	}
	m.Require(!p.StartsLate(a.Name, 1), at, "the first instance of %s must run before the faults: give start-app a target such as %[1]s/2", a.Name)
	a.validateOutput(m, at)
	if a.Listener != (Listener{}) {
		m.Require(!a.External, at+"/listener", "an external application connects to the brokers directly, so it cannot have a listener")
		a.Listener.validate(m, at+"/listener")
	}
	for key, names := range map[string][]string{"/allow": a.Allow, "/forbid": a.Forbid} {
		for _, name := range names {
			m.Require(slices.Contains(AppChecks, name), at+key, "%v", unknown("check", name, AppChecks))
		}
	}
	for _, name := range a.Forbid {
		m.Require(!slices.Contains(a.Allow, name), at+"/forbid", "%s is both allowed and forbidden", name)
	}
}

// onlyUnfedTopic returns the topic that has neither input nor an application that copies to it, if there
// is exactly one.
func (p *Plan) onlyUnfedTopic() string {
	var unfed []string
	for _, t := range p.Topics {
		if t.Input == None && !slices.ContainsFunc(p.Apps, func(a App) bool { return a.OutputTopic() == t.Name }) {
			unfed = append(unfed, t.Name)
		}
	}
	if len(unfed) != 1 {
		return ""
	}
	return unfed[0]
}

func (a App) validateOutput(m *Mistakes, at string) {
	hasTopic := a.Topic != None || a.Produces != ""
	switch {
	case a.Output == "" || a.Output == None:
	case !hasTopic:
		m.Add(at+"/output", "output needs a topic to compare it with; a producer has `produces: NAME`")
	case a.Output == Stdout || a.Output == Stderr:
		m.Require(!a.External, at+"/output", "the run cannot see what an external application prints; use results, or choose from topic:NAME, none")
	default:
		m.Require(validName.MatchString(a.OutputTopic()), at+"/output", "%v", unknown("output", a.Output, []string{Stdout, Stderr, "topic:NAME", None}))
		m.Require(a.OutputTopic() != a.Topic, at+"/output", "the output topic must differ from the input topic")
	}
	m.Require(a.Results == "" || a.Output == "", at+"/results", "use either output or results")
	m.Require(a.Results+a.Lines == "" || hasTopic, at, "results and lines need a topic to compare the output with")
	m.Require(a.Filter == "" || a.Topic != None, at+"/filter", "filter needs a topic that the application consumes")
	m.Require(a.Failures == "" || hasTopic, at+"/failures", "failures needs a topic to compare the output with")
	for key, pattern := range map[string]string{"/lines": a.Lines, "/filter": a.Filter, "/failures": a.Failures} {
		_, err := regexp.Compile(pattern)
		m.Require(err == nil, at+key, "%v", err)
	}
}
