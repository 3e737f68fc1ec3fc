package lint

import (
	"os"
	"regexp"
	"testing"
)

func TestCI_RunsReadmeTestCommand(t *testing.T) {
	find := func(path, pattern string) string {
		text, err := os.ReadFile(root + "/" + path)
		if err != nil {
			t.Fatal(err)
		}
		m := regexp.MustCompile(pattern).FindSubmatch(text)
		if m == nil {
			t.Fatalf("%s has no line that matches %s", path, pattern)
		}
		return string(m[1])
	}
	readme := find("README.md", `(?m)^(go test .*?) +# run the tests$`)
	if ci := find(".ci/run", `(?m)^step (.*?) +# the README's test command$`); ci != readme {
		t.Errorf("the README has the test command %q, but .ci/run runs %q", readme, ci)
	}
}
