package lint

import "testing"

func TestTextFilesHaveOneReader(t *testing.T) {
	expectNoFaults(t, TextFiles(repository(t)))
	if got := TextFiles(planted(t, "cli/a.go", "package a\nimport \"os\"\nvar _ = os.ReadFile\n")); len(got) != 1 {
		t.Errorf("a second reader gives the faults %v", got)
	}
}
