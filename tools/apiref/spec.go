package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// spec is a parsed OpenAPI document. It records which parts the generator reads, so that [spec.err] can report the
// parts that are missing from the page.
type spec struct {
	root *node
	errs []error
}

// node is a YAML value. Its accessors accept a nil node, which represents an absent value.
type node struct {
	spec     *spec
	yaml     *yaml.Node
	key      string  // the key in the parent mapping, if any
	path     string  // the location in the document, for error messages
	children []*node // the values of a mapping or the items of a sequence, in document order
	wasRead  bool
}

func parseSpec(source []byte) (*spec, error) {
	var doc yaml.Node
	if err := yaml.Unmarshal(source, &doc); err != nil {
		return nil, err
	}
	if err := doc.Decode(new(map[string]any)); err != nil { // detects duplicate keys
		return nil, err
	}
	if len(doc.Content) == 0 {
		return nil, errors.New("the specification is empty")
	}
	s := new(spec)
	s.root = s.newNode(doc.Content[0], "", "#")
	return s, nil
}

func (s *spec) newNode(y *yaml.Node, key, path string) *node {
	n := &node{spec: s, yaml: y, key: key, path: path}
	switch y.Kind {
	case yaml.MappingNode:
		for pair := range slices.Chunk(y.Content, 2) {
			n.children = append(n.children, s.newNode(pair[1], pair[0].Value, path+"/"+pair[0].Value))
		}
	case yaml.SequenceNode:
		for i, item := range y.Content {
			n.children = append(n.children, s.newNode(item, "", fmt.Sprintf("%s/%d", path, i)))
		}
	case yaml.AliasNode:
		n.recordError("YAML aliases are not supported")
	}
	return n
}

// err returns all recorded failures as one error. It first records a failure for each part of the document that the
// generator has not read.
func (s *spec) err() error {
	s.root.reportUnreadParts()
	return errors.Join(s.errs...)
}

func (n *node) reportUnreadParts() {
	for _, child := range n.children {
		if child.wasRead {
			child.reportUnreadParts()
		} else {
			child.recordError("the reference does not render this; add support to tools/apiref")
		}
	}
}

func (n *node) recordError(format string, args ...any) {
	n.spec.errs = append(n.spec.errs, fmt.Errorf("line %d: %s: %s", n.yaml.Line, n.path, fmt.Sprintf(format, args...)))
}

// get returns the value at a path of keys, or nil. It marks the path as read, but not the children of the value.
func (n *node) get(keys ...string) *node {
	for _, key := range keys {
		if n == nil {
			return nil
		}
		i := slices.IndexFunc(n.children, func(child *node) bool { return child.key == key })
		if i < 0 {
			return nil
		}
		n = n.children[i]
		n.wasRead = true
	}
	return n
}

// require is like get, but records a failure if the key is absent.
func (n *node) require(key string) *node {
	child := n.get(key)
	if child == nil && n != nil {
		n.recordError("%s is missing", key)
	}
	return child
}

// childNodes returns the values of a mapping or the items of a sequence, and marks them as read.
func (n *node) childNodes() []*node {
	if n == nil {
		return nil
	}
	if n.yaml.Kind == yaml.ScalarNode {
		n.recordError("expected a mapping or a sequence")
	}
	for _, child := range n.children {
		child.wasRead = true
	}
	return n.children
}

// text returns the value of a scalar.
func (n *node) text() string {
	if n == nil {
		return ""
	}
	if n.yaml.Kind != yaml.ScalarNode {
		n.recordError("expected a scalar")
	}
	return n.yaml.Value
}

// scalarValues returns the values of a sequence of scalars, or the value of a single scalar.
func (n *node) scalarValues() (values []string) {
	if n != nil && n.yaml.Kind == yaml.ScalarNode {
		return []string{n.text()}
	}
	for _, item := range n.childNodes() {
		values = append(values, item.text())
	}
	return values
}

// resolve returns the target of n's $ref, or n itself if it is not a reference.
func (n *node) resolve() *node {
	ref := n.get("$ref")
	if ref == nil {
		return n
	}
	path, local := strings.CutPrefix(ref.text(), "#/")
	target := n.spec.root.get(strings.Split(path, "/")...)
	if !local || target == nil {
		ref.recordError("cannot resolve %s", ref.text())
		return n
	}
	return target
}

// json returns the value as one line of JSON, with the keys in document order.
func (n *node) json() string {
	var parts []string
	switch {
	case n.yaml.Kind == yaml.MappingNode:
		for _, child := range n.childNodes() {
			parts = append(parts, quoteJSON(child.key)+": "+child.json())
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case n.yaml.Kind == yaml.SequenceNode:
		for _, child := range n.childNodes() {
			parts = append(parts, child.json())
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case n.yaml.ShortTag() == "!!str":
		return quoteJSON(n.text())
	case !json.Valid([]byte(n.text())):
		n.recordError("%q is not a JSON value; quote it if it is a string", n.text())
	}
	return n.text()
}

func quoteJSON(s string) string {
	quoted, _ := json.Marshal(s) // cannot fail for a string
	return string(quoted)
}
