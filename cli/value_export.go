package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/lease"
)

// exportValuesCommand implements `sidelock value export`.
type exportValuesCommand struct{ valueListFlags }

// Run prints the values in the format of `sidelock value list --output json`. It omits ephemeral values, which
// are deleted along with their Consul session. Sessions are not exported, so an import would make those values
// permanent.
func (e *exportValuesCommand) Run(ctx context.Context, c *invocation) error {
	values, err := e.fetchValues(ctx, c)
	if err == nil {
		c.out.printJSON(api.ValueList{Values: slices.DeleteFunc(values, isEphemeral)})
	}
	return err
}

func isEphemeral(v api.Value) bool { return v.Ephemeral }

const importHelp = `Import previously exported values from standard input:

  sidelock value export > values
  sidelock value import --server http://other:5625 < values

Values that are newer than those in the export are kept unless --overwrite is
given.`

// importValuesCommand implements `sidelock value import`.
type importValuesCommand struct {
	Overwrite bool `flag:"overwrite" help:"Also replace values that were written after those in the export."`
	clientFlags
}

// Run validates all values before it writes any.
func (i *importValuesCommand) Run(ctx context.Context, c *invocation) error {
	var export api.ValueList
	decoder := json.NewDecoder(c.stdin)
	err := decoder.Decode(&export)
	if err == nil && decoder.More() {
		err = errors.New("unexpected data after the first export")
	}
	for _, v := range export.Values {
		if v.Value == nil && v.Base64 == nil {
			err = errors.Join(err, fmt.Errorf("%s has no value", v.Name))
		}
		if f := cmp.Or(lease.ValidateName(v.Name), lease.ValidateLockValue(string(v.Data()))); f != nil {
			err = errors.Join(err, errors.New(f.Detail))
		}
	}
	if err == nil && export.Values == nil {
		err = errors.New("the JSON has no list of values")
	}
	if err != nil {
		return fmt.Errorf("nothing was written: standard input is not the output of `sidelock value export`: %v", err)
	}
	cl, err := i.connectAndPing(ctx, c)
	if err != nil {
		return err
	}
	written := 0
	for _, v := range slices.DeleteFunc(export.Values, isEphemeral) { // the input may come from `value list`
		wrote, err := i.importValue(ctx, cl, &v)
		switch {
		case errors.Is(err, client.ErrOutcomeUnknown):
			return unknownOutcomeError("failed to import %s: %s; %s written so far; repeat the command to continue", v.Name,
				errorText(err), formatCount(written, "value"))
		case err != nil:
			return fmt.Errorf("failed to import %s: %w; %s written so far; repeat the command to continue", v.Name, err,
				formatCount(written, "value"))
		case wrote:
			written++
		default:
			c.out.printLine("%s: kept, because it was written after the export, by a job or an earlier import; "+
				"--overwrite replaces it", v.Name)
		}
	}
	c.out.printLine("%s written", formatCount(written, "value"))
	return nil
}

// importValue imports one value. It returns false if it kept the existing value because that one is newer.
func (i *importValuesCommand) importValue(ctx context.Context, cl *admin.Admin, v *api.Value) (bool, error) {
	for {
		existing, err := cl.GetValue(ctx, v.Name)
		if err != nil {
			return false, err
		}
		current := orZero(existing)
		if existing != nil && string(current.Data()) == string(v.Data()) && current.Flags == v.Flags {
			return true, nil // already there, as after an interrupted import
		}
		if existing != nil && !current.WrittenAt.Before(v.WrittenAt) && !i.Overwrite {
			return false, nil
		}
		_, err = cl.RestoreValue(ctx, v, admin.Condition{Version: &current.Version})
		if errorCode(err) != api.CodeVersionMismatch {
			return err == nil, err
		}
	}
}
