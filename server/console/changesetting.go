package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	keys "github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// This file has what the changes of topic and broker settings share.

// describeConfigs asks a broker for the settings of a topic, or for its own.
func describeConfigs(v *visit, at id.BrokerID, typ kmsg.ConfigResourceType, name string) ([]describedConfig, error) {
	req := request.DescribeConfigs(typ, name)
	req.SetVersion(4)
	resp, err := ask[*kmsg.DescribeConfigsResponse](v, at, req)
	if err != nil {
		return nil, err
	}
	if len(resp.Resources) != 1 {
		return nil, fmt.Errorf("broker %d returned no settings", at)
	}
	r := resp.Resources[0]
	return r.Configs, changeError(r.ErrorCode, r.ErrorMessage)
}

// settingInputs returns the inputs for a key and its value. A form that is opened by a link starts with the present value.
func settingInputs(s formValues, configs []describedConfig) (key, value input) {
	key = input{Name: "setting", Label: "Setting", Value: s.get("setting"), Choices: []choice{{Text: "Choose one"}}}
	value = input{Name: "value", Label: "Value", Value: s.get("value"), Optional: true, Wide: true}
	_, entered := s["value"]
	byName := func(x, y describedConfig) int { return cmp.Compare(x.Name, y.Name) }
	for _, c := range slices.SortedFunc(slices.Values(configs), byName) {
		if !editable(&c) {
			continue
		}
		chosen := c.Name == key.Value
		key.Choices = append(key.Choices, choice{c.Name, c.Name, chosen})
		key.Hints = append(key.Hints, hint{choice{c.Name, settingHint(&c), chosen}, orEmpty(c.Value)})
		if chosen && !entered {
			value.Value = orEmpty(c.Value)
		}
	}
	return key, value
}

func settingHint(c *describedConfig) string {
	return fmt.Sprintf("Current value: %s. %s%s", shownValue(c.Name, orEmpty(c.Value)), orEmpty(c.Documentation), unitHelp[keys.UnitOf(c.Name)])
}

// unitHelp follows another sentence.
var unitHelp = map[keys.Unit]string{
	keys.Milliseconds: " Enter milliseconds, or add the unit s, m, h or d without a space, as in 12h or 7d.",
	keys.Bytes:        " Enter bytes, or add a unit as in 500MB or 10GiB.",
}

// parseValue converts a value with a unit to the number that its key expects. The broker validates all else.
func parseValue(key, text string) (string, error) {
	value, unit := request.ParseConfigValue(key, text), keys.UnitOf(key)
	_, notNumber := strconv.ParseFloat(value, 64)
	needsNumber := unit != "" && value != ""
	if needsNumber && notNumber != nil {
		return "", fmt.Errorf("%s is in %s, and cannot be %q.%s", key, unit, text, unitHelp[unit])
	}
	return value, nil
}

func shownValue(key, value string) string { return cmp.Or(request.WithUnit(key, value), "not set") }

// settingChange is a change of one key. An empty value removes the override.
type settingChange struct {
	request.ConfigChange
	key, value string
}

func parseSettingChange(s formValues, source kmsg.ConfigSource, current []describedConfig) (settingChange, error) {
	value, err := parseValue(s.get("setting"), s.get("value"))
	c := settingChange{key: s.get("setting"), value: value}
	c.ConfigChange = request.ConfigChange{Source: source, Current: current, Values: map[string]*string{c.key: nil}}
	if c.value != "" {
		c.Values[c.key] = new(c.value)
	}
	return c, err
}

// addTo gives a plan the old and the new value, and the warnings.
func (c settingChange) addTo(p *plan) {
	row := detail{c.key, shownValue(c.key, c.Before(c.key)), shownValue(c.key, c.After(c.key))}
	p.Details = settingsTable([]detail{row}, true)
	for _, warning := range c.Warnings() {
		p.Warnings = append(p.Warnings, asSentence(warning))
	}
	if p.Destroys = len(c.Losses()) > 0; p.Destroys {
		p.Button = "Apply and delete records"
	}
	p.Afterwards = append(p.Afterwards, note{Text: "The previous value was " + row.Now + "."})
	p.basis = append(p.basis, row, c.Losses())
}

func settingsTable(rows []detail, withCurrent bool) *list[detail] {
	columns := []column[detail]{{name: "Setting", render: func(d *detail) cell { return text(d.What) }}}
	if withCurrent {
		columns = append(columns, column[detail]{name: "Current value", class: "setting", render: func(d *detail) cell { return text(d.Now) }})
	}
	columns = append(columns, column[detail]{name: "New value", class: "setting", render: func(d *detail) cell { return text(d.Then) }})
	return &list[detail]{Name: "Settings", Rows: rows, columns: columns}
}

// alterConfig returns a function that sets one key of a resource, or deletes it if value is empty.
func alterConfig(v *visit, at id.BrokerID, typ kmsg.ConfigResourceType, name, key, value string) func(validateOnly bool) error {
	set := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: kmsg.IncrementalAlterConfigOpSet, Value: &value}
	if value == "" {
		set.Op, set.Value = kmsg.IncrementalAlterConfigOpDelete, nil
	}
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType = typ
	r.ResourceName = name
	r.Configs = append(r.Configs, set)
	return func(validateOnly bool) error {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.SetVersion(1)
		req.Resources, req.ValidateOnly = append(req.Resources, r), validateOnly
		resp, err := ask[*kmsg.IncrementalAlterConfigsResponse](v, at, req)
		if err != nil {
			return err
		}
		return firstError(resp.Resources, func(r *kmsg.IncrementalAlterConfigsResponseResource) error {
			return changeError(r.ErrorCode, r.ErrorMessage)
		})
	}
}
