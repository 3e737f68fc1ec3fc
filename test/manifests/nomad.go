package manifests

import (
	"fmt"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclparse"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

// allocationVars holds the variables that a job can refer to in a Nomad allocation.
type allocationVars map[string]cty.Value

// hclBlock is an HCL block whose expressions have been evaluated.
type hclBlock struct {
	labels []string
	attrs  map[string]cty.Value
	blocks map[string][]*hclBlock
}

// readNomadJob parses a Nomad job and evaluates it. It fails if an expression refers to a variable that alloc does not
// define.
func readNomadJob(file string, alloc allocationVars) (*hclBlock, error) {
	f, diags := hclparse.NewParser().ParseHCLFile(file)
	if diags.HasErrors() {
		return nil, diags
	}
	body, ok := f.Body.(*hclsyntax.Body)
	if !ok {
		return nil, fmt.Errorf("%s is not in native HCL syntax", file)
	}
	return evaluateBlock(body, nil, &hcl.EvalContext{Variables: alloc})
}

func evaluateBlock(body *hclsyntax.Body, labels []string, ctx *hcl.EvalContext) (*hclBlock, error) {
	b := &hclBlock{labels: labels, attrs: map[string]cty.Value{}, blocks: map[string][]*hclBlock{}}
	for name, a := range body.Attributes {
		value, diags := a.Expr.Value(ctx)
		if diags.HasErrors() {
			return nil, diags
		}
		b.attrs[name] = value
	}
	for _, inner := range body.Blocks {
		child, err := evaluateBlock(inner.Body, inner.Labels, ctx)
		if err != nil {
			return nil, err
		}
		b.blocks[inner.Type] = append(b.blocks[inner.Type], child)
	}
	return b, nil
}

// child returns the nested block with the given type and label, or the first of that type if label is empty. It returns
// an empty block if there is no match.
func (b *hclBlock) child(kind, label string) *hclBlock {
	for _, child := range b.blocks[kind] {
		if label == "" || len(child.labels) > 0 && child.labels[0] == label {
			return child
		}
	}
	return &hclBlock{}
}

// stringAttr returns a string attribute, or "" if there is none.
func (b *hclBlock) stringAttr(name string) string {
	if v, ok := b.attrs[name]; ok && v.Type() == cty.String {
		return v.AsString()
	}
	return ""
}

// intAttr returns an integer attribute, or -1 if there is none.
func (b *hclBlock) intAttr(name string) int {
	v, ok := b.attrs[name]
	if !ok || v.Type() != cty.Number {
		return -1
	}
	n, _ := v.AsBigFloat().Int64()
	return int(n)
}

func (b *hclBlock) boolAttr(name string) bool {
	v, ok := b.attrs[name]
	return ok && v.Type() == cty.Bool && v.True()
}

// stringListAttr returns an attribute that is a list of strings.
func (b *hclBlock) stringListAttr(name string) (values []string) {
	if v, ok := b.attrs[name]; ok {
		for _, item := range v.AsValueSlice() {
			values = append(values, item.AsString())
		}
	}
	return values
}
