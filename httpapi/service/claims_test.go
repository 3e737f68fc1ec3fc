package service

import (
	"reflect"
	"testing"

	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
)

// A parameter that ClaimCommand does not copy would be accepted and then ignored.
func TestClaimCommand_EveryParameter_ChangesCommand(t *testing.T) {
	build := func(in ClaimRequest) *lease.Acquire {
		c := new(Service).ClaimCommand(&Call{Caller: Caller{Key: &keys.Key{}}}, &in)
		c.AcquireAttemptID = 0 // random
		c.SpecifiedFields = 0  // marking a parameter as specified is not enough
		return c
	}
	var base ClaimRequest
	base.Lease = "lease" // the default is random
	base.Round = "round" // the other parameters of a round need it
	if !reflect.DeepEqual(build(base), build(base)) {
		t.Fatal("equal requests give different commands")
	}
	for _, field := range reflect.VisibleFields(reflect.TypeOf(base)) {
		if field.Anonymous {
			continue
		}
		in := base
		setNonDefault(reflect.ValueOf(&in).Elem().FieldByIndex(field.Index))
		if reflect.DeepEqual(build(in), build(base)) {
			t.Errorf("ClaimCommand ignores %s", field.Name)
		}
	}
}

// setNonDefault sets a parameter to a value other than its default, which is 0 or 1 for numbers and enumerations.
func setNonDefault(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for _, field := range v.Fields() {
			setNonDefault(field)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
	case reflect.String:
		v.SetString("other")
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(2).Convert(v.Type()))
	}
}
