package configload

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// A fault (javaconf.JAASFault) is a part of the JAAS file that could not be read and was left out. Other
// programs may share the file, so a fault stops the node only if it needs that part.

// readJAAS returns nil if no JAAS file is configured.
func (rc *rawConfig) readJAAS() (javaconf.JAAS, []javaconf.JAASFault) {
	file := rc.get(javaconf.JAASProperty)
	if file == "" {
		return nil, nil
	}
	jaas, faults := javaconf.ReadJAAS(file, rc.system)
	for _, modules := range jaas {
		for i, module := range modules {
			modules[i] = rc.takeover.JVM.AbsoluteLogin(module)
		}
	}
	return jaas, faults
}

// nodeSection matches the sections that a node may read, and the empty name of a fault that may be in any.
var nodeSection = lazyregexp.New(`^((.+\.)?KafkaServer|Server|Client|)$`)

// loadJAAS is readJAAS without the faults in the sections of other programs.
func (rc *rawConfig) loadJAAS() (javaconf.JAAS, []javaconf.JAASFault) {
	jaas, faults := rc.readJAAS()
	ofOtherProgram := func(f javaconf.JAASFault) bool { return !nodeSection.MatchString(f.Section) }
	return jaas, slices.DeleteFunc(faults, ofOtherProgram)
}

// checkJAASFaults returns the first fault in a part of the file that the node uses. If there is none, the
// faults are only a warning. c is the configuration without the faulty parts.
func (rc *rawConfig) checkJAASFaults(c config.Config, faults []javaconf.JAASFault) error {
	if len(faults) == 0 {
		return nil
	}
	for _, f := range faults {
		if rc.needs(c, f) {
			return fmt.Errorf("%s: %w", javaconf.JAASProperty, rc.jaasError(f))
		}
	}
	last := faults[len(faults)-1]
	if last.Section == "" {
		rc.note(javaconf.JAASProperty, "any ZooKeeper users in the file cannot authenticate: "+last.Err.Error())
	} else {
		rc.note(javaconf.JAASProperty, "a part that this node does not use is left out: "+last.Err.Error())
	}
	return nil
}

// withJAASFaults adds the first fault of each section to the error of an invalid configuration. Only a valid
// configuration shows which parts of the file the node uses, so any of them may be the cause, or none.
func (rc *rawConfig) withJAASFaults(err error, faults []javaconf.JAASFault) error {
	reported := map[string]bool{}
	for _, f := range faults {
		if !reported[f.Section] {
			reported[f.Section] = true
			err = fmt.Errorf("%w\n%s also has a part that was left out: %w", err, javaconf.JAASProperty, rc.jaasError(f))
		}
	}
	return err
}

func (rc *rawConfig) jaasError(f javaconf.JAASFault) error {
	if rc.get(javaconf.JAASProperty) == rc.takeover.JAAS {
		return fmt.Errorf("%w. The migration took this file over from the JVM: "+
			"repair it, or set this key in the configuration to another file or to an empty value", f.Err)
	}
	return f.Err
}

// serverOption matches the options with which a node authenticates its clients.
var serverOption = lazyregexp.New(`^(user_.*|principal|keyTab|ssl\.truststore\..*)$`)

// needs reports whether the part of the JAAS file that has a fault could change the configuration c.
func (rc *rawConfig) needs(c config.Config, f javaconf.JAASFault) bool {
	hasSASLListener := slices.ContainsFunc(c.Listeners, func(l config.Listener) bool { return l.SASL != nil })
	guardsZnodes := c.ZooKeeperSetACL || c.ZooKeeperRequireSASL
	inCredentials := f.Option == "username" || f.Option == "password"
	mayBeInPrincipal := f.Option == "" || f.Option == "principal"
	switch {
	case f.Section == "" && errors.Is(f.Err, textfile.ErrEncoding): // the file is there, so its users may be in use
		return true
	case f.Section == "": // a node that restricts no access outlives an inherited file
		return !rc.inheritedJAAS || hasSASLListener || guardsZnodes
	case f.Section == "Client" && inCredentials: // a migration authenticates with them
		return true
	case f.Section == "Client": // it names the owner of Kafka's znodes
		return guardsZnodes && mayBeInPrincipal
	case f.Option != "" && !serverOption.MatchString(f.Option):
		return false
	case f.Section == "Server":
		_, overridden := rc.values["zookeeper.sasl.jaas.config"]
		return c.ZooKeeperListen != "" && !overridden
	}
	return slices.ContainsFunc(c.Listeners, func(l config.Listener) bool {
		ofListener := f.Section == "KafkaServer" || f.Section == strings.ToLower(l.Name)+".KafkaServer"
		return ofListener && l.SASL != nil && slices.ContainsFunc(l.SASL.Mechanisms, f.MayConcern)
	})
}
