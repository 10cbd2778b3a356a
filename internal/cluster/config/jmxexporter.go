package config

// JMXExporter configures the port on which a node replaces the jmx_exporter agent. The rules file
// and the version are checked when the port opens, so that neither can keep a broker from starting.
type JMXExporter struct {
	Listen          string // "" keeps the port closed
	Rules           string // path of the agent's YAML file
	Version         string // of the agent
	RequestVersions bool   // requests are counted by API version
}

func (p *parser) jmxExporter() JMXExporter {
	const prefix = "barnabas.jmx.exporter."
	listen := p.given[prefix+"listener"]
	if listen == "" {
		p.unused("without "+prefix+"listener", prefix+"rules", prefix+"version", prefix+"request.versions")
		return JMXExporter{}
	}
	return JMXExporter{
		Listen:          listen,
		Rules:           p.given[prefix+"rules"],
		Version:         p.given[prefix+"version"],
		RequestVersions: p.ints[prefix+"request.versions"] == 1,
	}
}
