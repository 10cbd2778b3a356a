package lint

import (
	"go/ast"
	"go/token"
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/setting"
)

// maySpellSettings lists the directories that may spell out the key of a setting.
var maySpellSettings = []string{
	"internal/setting",
	"integration", "bench", // they configure clusters as users do, Kafka's included
	"migrate/internal/original", // verification must not share definitions with the importer
}

// SettingKeys reports each string literal that is a key defined in internal/setting. Tests are exempt.
func SettingKeys(t *Tree) []Fault {
	keys := map[string]bool{}
	for _, d := range slices.Concat(setting.Topics(), setting.Groups(), setting.Brokers()) {
		keys[d.Name] = true
		if d.Broker != "" {
			keys[d.Broker] = true
		}
		for _, synonym := range d.File.Coarser {
			keys[synonym.Name] = true
		}
	}
	var faults []Fault
	for _, f := range t.Files {
		if f.Test || slices.ContainsFunc(maySpellSettings, func(dir string) bool { return within(f.Dir, dir) }) {
			continue
		}
		for n := range ast.Preorder(f.AST) {
			literal, ok := n.(*ast.BasicLit)
			if !ok || literal.Kind != token.STRING {
				continue
			}
			if text, _ := strconv.Unquote(literal.Value); keys[text] {
				faults = append(faults, t.fault(n.Pos(), "the key %s is spelled out: use its definition in internal/setting", text))
			}
		}
	}
	return sorted(faults)
}
