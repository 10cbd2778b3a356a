package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/integration/chaos/apps"
	"github.com/barnabas-mq/barnabas/integration/chaos/gateway"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// job is a plan that has been fitted to a backend.
type job struct {
	plan.Plan
	file    []byte   // the complete plan, as the run saves it
	skipped []string // the parts that the backend lacks, and why
	choices []string // the faults from which a random plan was drawn
}

// faults returns the number of events that inject something.
func (j *job) faults() int { return len(j.Events) - j.Count(waitKind) }

var errUnsupported = errors.New("is not supported")

// draw returns a job with random faults from the list.
func (b backend) draw(list string) (*job, error) {
	names, err := choose(list)
	for _, name := range names {
		err = cmp.Or(err, b.supports(name))
		k := kinds[name]
		feedsExternalApp := k.Input && *wait
		if k.Scope == plan.Application && *app == "" && !feedsExternalApp {
			err = fmt.Errorf("%s needs APP", name)
		}
	}
	if err != nil {
		return nil, err
	}
	p := plan.New(randomEvents(rand.New(rand.NewPCG(*seed, 0)), names, 3, *total)...)
	if len(p.Events) == 0 {
		return nil, fmt.Errorf("no fault of this seed fits into %v: increase TIME", *total)
	}
	p.Strict = *app == "" && !*wait && !b.compared
	var m plan.Mistakes
	if b.prepare(&p, &m, "."); m.Err() != nil {
		return nil, m.Err()
	}
	j, err := b.fit(p)
	j.choices = names
	return j, err
}

// load reads a built-in scenario or a file. It returns nil for a scenario that consists of tests.
func (b backend) load(name string) (*job, error) {
	text, dir := builtInPlan(name), "."
	isBuiltIn := text != ""
	switch {
	case isBuiltIn:
	case scenarioTests[name] == nil:
		var err error
		if text, err = textfile.Read(name); err != nil {
			return nil, fmt.Errorf("there is no scenario %q (%w); choose a file, all, %s", name, err, strings.Join(scenarioNames(), ", "))
		}
		dir = filepath.Dir(name)
	case testtool.Download() != "":
		return nil, fmt.Errorf("%s %w without a clone of the repository: it consists of Go tests", name, errUnsupported)
	case b != backend{} || *set+*app != "" || *wait:
		return nil, fmt.Errorf("%s %w with KAFKA, AGAINST, DISK, SET, APP or WAIT: it consists of tests with their own clusters", name, errUnsupported)
	default:
		return nil, nil
	}
	p, err := b.parse(text, dir)
	if err != nil {
		return nil, fmt.Errorf("%s:\n%w", name, err)
	}
	j, err := b.fit(p)
	if err == nil && len(j.Events) < len(p.Events) && (isBuiltIn || len(j.Events) == 0) {
		return nil, fmt.Errorf("%s %w: %s", name, errUnsupported, j.skipped[0])
	}
	return j, err
}

// parse reads a plan whose paths are relative to dir.
func (b backend) parse(text, dir string) (plan.Plan, error) {
	return plan.Parse(text, func(p *plan.Plan, m *plan.Mistakes) { b.prepare(p, m, dir) })
}

// prepare applies the flags to a plan and validates it. Its paths are relative to dir.
func (b backend) prepare(p *plan.Plan, m *plan.Mistakes, dir string) {
	applyFlags(p)
	p.Validate(m)
	for i := range p.Apps {
		p.Apps[i].Dir = absolute(dir, p.Apps[i].Dir)
		_, err := os.ReadDir(p.Apps[i].Dir)
		m.Require(err == nil, fmt.Sprint("/apps/", i, "/dir"), "%v", err)
		if l := &p.Apps[i].Listener; l.Keystore != "" {
			l.Keystore = absolute(dir, l.Keystore)
			_, err = gateway.LoadKeystore(l.Keystore)
			m.Require(err == nil, fmt.Sprint("/apps/", i, "/listener/keystore"), "%v", err)
		}
	}
	for i := range p.Topics {
		t, at := &p.Topics[i], fmt.Sprint("/topics/", i)
		if t.Input != "" && t.Input != plan.None {
			t.Input = absolute(dir, t.Input)
			_, _, err := apps.ReadInput(*t)
			m.Require(err == nil, at+"/input", "%v", err)
		}
		for key, value := range t.Settings {
			d, known := setting.Topics().Find(key)
			m.Require(b.kafka || known && d.Usable(value), at+"/settings/"+key,
				"%s=%s is not a valid topic setting; see docs/reference/topic-configuration.md",
				key, value)
		}
	}
	for i, e := range p.Events {
		shrinks := e.Kind == "remove" || e.Kind == "lose"
		left := p.Machines() - p.Count("remove") - p.Count("lose")
		m.Require(!shrinks || left >= p.Config.Voters, fmt.Sprint("/events/", i), "%s would leave fewer nodes than voters", e.Kind)
		m.Require(e.Kind != "rack" || p.Config.Nodes >= 5 || p.Config.Racks >= 3, fmt.Sprint("/events/", i), "rack needs 3 racks, or at least 5 nodes")
	}
	b.checkSettings(p.Config.Settings, m)
	_, err := b.adoptedDefaults(p.Config.Adopted)
	m.Require(err == nil, "/config/adopted", "%v", err)
}

func applyFlags(p *plan.Plan) {
	if p.Seed == 0 || isSet("seed") {
		p.Seed = *seed
	}
	if isSet("rate") {
		p.Workload.Rate = *rate
	}
	if p.Config.Settings == nil {
		p.Config.Settings = map[string]string{}
	}
	maps.Copy(p.Config.Settings, settings())
	p.Config.Adopted = cmp.Or(*adopted, p.Config.Adopted)
	if *app == "" && !*wait {
		return
	}
	name := cmp.Or(*produces, *topic, "input")
	// If no flag names a topic, the application gets the plan's first one.
	i := slices.IndexFunc(p.Topics, func(t plan.Topic) bool { return t.Name == name || *topic+*produces == "" })
	if i < 0 && name != plan.None {
		i, p.Topics = len(p.Topics), append(p.Topics, plan.Topic{Name: name})
	}
	if *input != "" && i >= 0 {
		p.Topics[i].Input = absolute(".", *input)
	}
	if *identity != "" && i >= 0 {
		p.Topics[i].ID = *identity
	}
	p.Apps = append(p.Apps, plan.App{Command: *app, External: *wait, Topic: *topic, Dir: absolute(".", ""), Produces: *produces,
		Results: *results, Reset: *reset, Filter: *filter, Lines: *lines, Failures: *failures,
		Allow: strings.Fields(strings.ReplaceAll(*allow, ",", " "))})
}

func absolute(dir, path string) string {
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	abs, _ := filepath.Abs(path) // fails only without a working directory
	return cmp.Or(abs, path)
}

// checkSettings rejects what a node would reject or not recognize, and what the run must control.
func (b backend) checkSettings(settings map[string]string, m *plan.Mistakes) {
	values := map[string]string{"log.dirs": "data"}
	maps.Copy(values, settings)
	var rejected config.Faults
	_, err := config.Parse(values, "localhost")
	errors.As(err, &rejected)
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		at := "/config/settings/" + key
		_, recognized := config.KeyOfVariable(strings.ToUpper(strings.NewReplacer(".", "_", "_", "__", "-", "___").Replace(key)), "")
		switch lower := strings.ToLower(key); {
		case slices.Contains([]string{"log.dirs", "log.dir", "metadata.log.dir"}, lower):
			m.Add(at, "%s cannot be set, because faults destroy data there: BARNABAS_LOGS selects where a run creates its directories", key)
		case slices.Contains([]string{"listeners", "advertised.listeners", "zookeeper.connect", "barnabas.join", "broker.id", "node.id"}, lower):
			m.Add(at, "%s cannot be set, because the run chooses the addresses and IDs", key)
		case !b.kafka:
			m.Require(recognized, at, "there is no broker setting %q; see docs/reference/broker-configuration.md", key)
			for _, why := range rejected {
				m.Require(!strings.HasPrefix(why, lower+":"), at, "%s", why)
			}
		}
	}
}

// simulatedRate is the number of records per second in a history of the simulator, whose load is light.
const simulatedRate = 20

// fit leaves out what the backend lacks, so that the same file runs everywhere.
func (b backend) fit(p plan.Plan) (*job, error) {
	file, err := p.YAML()
	j := &job{Plan: p, file: file}
	j.Events = nil
	for _, e := range p.Events {
		if e.When != "" {
			j.skipped = append(j.skipped, fmt.Sprintf("%v: triggers exist only in the simulator", e))
		} else if err := b.supports(e.Kind); err != nil {
			j.skipped = append(j.skipped, fmt.Sprintf("%v: %v", e, err))
		} else {
			j.Events = append(j.Events, e)
		}
	}
	c := &j.Config
	if c.Level > 0 {
		j.skipped = append(j.skipped, fmt.Sprintf("feature level %d: processes start at the highest level", c.Level))
	}
	if c.Drift || c.Device != "" && b.fileSystem == "" {
		j.skipped = append(j.skipped, "drift, and device without DISK: they exist only in the simulator")
	}
	if c.Dense || c.OnlyProbes || c.Plaintext || c.Imported {
		j.skipped = append(j.skipped, "dense, onlyProbes, plaintext and imported: they exist only in the simulator")
	}
	if (b.limitedByKafka() || b.fileSystem != "") && c.Dirs > 1 {
		c.Dirs, j.skipped = 1, append(j.skipped, "dirs: with KAFKA or DISK, a node has one log directory")
	}
	if b.limitedByKafka() && (c.Racks > 0 || c.Voters != 3) {
		c.Racks, c.Voters = 0, 3
		j.skipped = append(j.skipped, "racks and voters: they are not supported with Apache Kafka")
	}
	if b.compared && j.Strict {
		j.Strict, j.Limits = false, plan.Limits{}
		j.skipped = append(j.skipped, "strict: it would make the faults last longer on some systems")
	}
	// A history of the simulator has shapes in place of topics. Each becomes a topic that the run feeds.
	for i, s := range c.Shapes {
		j.Workload.NoMoves, j.Workload.Rate = true, cmp.Or(j.Workload.Rate, simulatedRate)
		j.Topics = append(j.Topics, plan.Topic{
			Name:       fmt.Sprint("probe", i+1, "-", s),
			Partitions: cmp.Or(c.Partitions, 3),
			Replicas:   s.Replicas,
			Rate:       simulatedRate,
			Settings: map[string]string{
				"min.insync.replicas":            fmt.Sprint(s.MinISR),
				"unclean.leader.election.enable": fmt.Sprint(c.Unclean),
			},
		})
	}
	return j, err
}
