package client

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// A Client sends its acquires through a pipeline, so an option that [LockOptions.leaseOptionsAndParams] or
// [request.pipelinePayload] does not copy would be dropped silently.
func TestPipelinePayload_IncludesEveryOption(t *testing.T) {
	o := LockOptions{Metadata: map[string]string{"k": "v"}}
	sent := setEveryOption(reflect.ValueOf(&o).Elem())
	sent[slices.Index(sent, "name")] = "round" // the parameter for Round.Name
	rest, form := o.leaseOptionsAndParams()
	maps.Copy(form, rest.params(""))
	r := newHoldRequest(KindLock, []string{"a"}, form)
	raw, err := json.Marshal(r.pipelinePayload())
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range sent {
		if !strings.Contains(strings.ReplaceAll(string(raw), "_", ""), `"`+name+`":`) {
			t.Errorf("%s is missing in %s", name, raw)
		}
	}
}

// setEveryOption sets the scalar fields of a struct and of those nested in it. It returns the lowercase names of the
// fields that the sidecar must receive.
func setEveryOption(options reflect.Value) (sent []string) {
	for field, v := range options.Fields() {
		switch {
		case v.Kind() == reflect.Func, field.Name == "Grace": // client-side only
			continue
		case v.Kind() == reflect.Struct:
			sent = append(sent, setEveryOption(v)...)
			continue
		case v.Kind() == reflect.Bool:
			v.SetBool(true)
		case v.CanInt():
			v.SetInt(60e9)
		case v.Kind() == reflect.String:
			v.SetString("x")
		}
		sent = append(sent, strings.ToLower(field.Name))
	}
	return sent
}
