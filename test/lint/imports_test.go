package lint

import (
	"slices"
	"strings"
	"testing"
)

func TestImportTable_NeverPointsUpward(t *testing.T) {
	layer := func(pattern string) int {
		top, _, _ := strings.Cut(pattern, "/")
		i := slices.Index(layerOrder, top)
		if i < 0 {
			t.Errorf("directory %s is not listed in layers", top)
		}
		return i
	}
	for _, d := range allowedImports {
		for _, to := range d.allowed {
			if layer(to) < layer(d.pattern) {
				t.Errorf("the import table allows %s to import %s, which is in a higher layer", d.pattern, to)
			}
		}
	}
}
