package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/lease"
)

const valueHelp = `Read and write the small values of locks. A value stays when its lock is
released, so the next holder can go on where the last one stopped:

  row=$(sidelock value get) || exit
  …
  sidelock value set -- "$row" || exit

In a command of sidelock run, these lines need no name and no token. After the
lock is lost, set writes nothing and exits with 76. If a response is lost and the
value may have been written, it exits with 74.`

// valueFlags has the flags of the commands for one value.
type valueFlags struct {
	Lock string `flag:"lock" placeholder:"NAME" help:"Name of the lock. Default: the one that this command runs under."`
	connection
}

// check completes and checks the name of the lock.
func (v *valueFlags) check(c *call) error {
	above := c.locksAbove()
	switch {
	case v.Lock != "":
		return c.checkName("lock", v.Lock)
	case len(above) == 0:
		return c.fault("lock", "is missing: write --lock NAME")
	case len(above) > 1:
		return c.fault("lock", "is missing: this command runs under several locks, %s", strings.Join(above, " and "))
	}
	v.Lock = above[0]
	return c.checkName("lock", v.Lock)
}

// locksAbove returns the names of the grant that this process runs under.
func (c *call) locksAbove() []string {
	return strings.FieldsFunc(cmp.Or(c.env[lockVar], c.env[electionVar]), func(r rune) bool { return r == ',' })
}

// admin returns a client that waits for a sidecar which restarts, as a job can.
func (v *valueFlags) admin(m *messages) (*admin.Admin, error) {
	cl, err := v.waitingClient(m, client.WithRetryFor(sidecarWithin))
	return admin.New(cl), err
}

// getValueCommand is `sidelock value get`.
type getValueCommand struct {
	valueFlags
	outputFlag
}

// Run prints the bare value, or nothing if there is none.
func (g *getValueCommand) Run(ctx context.Context, c *call) error {
	if err := g.check(c); err != nil {
		return err
	}
	m := newMessages(c, nil)
	defer m.out.flush()
	cl, err := g.admin(m)
	if err != nil {
		return err
	}
	v, err := cl.GetValue(ctx, g.Lock)
	switch {
	case err != nil:
		return err
	case g.json():
		c.out.json(v)
	case v != nil:
		c.out.write(string(v.Data()))
		if c.host.terminal(c.stdout) {
			c.out.write("\n")
		}
	}
	return nil
}

// writeFlags has the flags of the commands that change a value.
type writeFlags struct {
	valueFlags
	Token   uint64 `flag:"token" placeholder:"T" help:"Write only while the grant with this fencing token holds the lock. Default: that of the grant that this command runs under."`
	Version uint64 `flag:"version" placeholder:"N" help:"Write only if the value has this version; 0: if there is none. value list shows versions."`
}

// write makes a change under the conditions of the flags.
func (w *writeFlags) write(ctx context.Context, c *call, change func(*admin.Admin, admin.Condition) error) error {
	if c.isSet("token") && w.Token == 0 {
		return c.fault("token", "0 is no fencing token: those are whole numbers from 1")
	}
	var err error
	if w.Token == 0 {
		if w.Token, err = c.tokenAbove(w.Lock); err != nil {
			return err
		}
	}
	m := newMessages(c, nil)
	defer m.out.flush()
	cl, err := w.admin(m)
	if err != nil {
		return err
	}
	only := admin.Condition{Token: w.Token, Version: &w.Version}
	err = change(cl, only)
	unknown := errors.Is(err, client.ErrOutcomeUnknown)
	// Without --version any version may be replaced, but each request names one, so that a delayed copy
	// cannot undo a later change. Only a holder repeats a write that may have succeeded: without a token,
	// the conflicting version may belong to another client that has already seen ours.
	for !c.isSet("version") && errorCode(err) == api.ValueChanged && (!unknown || w.Token != 0) {
		rejected, _ := errors.AsType[*client.Error](err)
		if rejected.Version == *only.Version {
			break
		}
		only.Version = &rejected.Version
		err = change(cl, only)
		unknown = unknown || errors.Is(err, client.ErrOutcomeUnknown)
	}
	return w.explainError(c, err, unknown)
}

// explainError maps the result of a write to a message and an exit code. unknown reports whether any attempt
// may have taken effect.
func (w *writeFlags) explainError(c *call, err error, unknown bool) error {
	switch {
	case err == nil:
		return nil
	case unknown && errors.Is(err, client.ErrStaleToken):
		return unknownOutcome("lock %s is no longer held with token %d, so stop this work; "+
			"a response was lost, and the value may have been changed before that", w.Lock, w.Token)
	case unknown && errorCode(err) == api.ValueChanged:
		return unknownOutcome("a response was lost, and the value of lock %s has changed, possibly through this "+
			"command; check it with `sidelock value get` before you retry", w.Lock)
	case unknown:
		return unknownOutcome("%s; check the value with `sidelock value get` before you retry", c.explain(err))
	case errors.Is(err, client.ErrStaleToken):
		return &exitError{code: ExitLost, text: fmt.Sprintf(
			"nothing was written: lock %s is not held with token %d any more, and the next holder goes on with the value. "+
				"Stop this work", w.Lock, w.Token)}
	case errorCode(err) == api.ValueChanged:
		return &exitError{code: ExitHeld, text: fmt.Sprintf(
			"nothing was written: the value of lock %s has changed since version %d; read it again", w.Lock, w.Version)}
	}
	return err
}

// tokenAbove returns the fencing token of the grant of a lock that this process runs under; 0 if there is none.
func (c *call) tokenAbove(lock string) (uint64, error) {
	text := ""
	if slices.Contains(c.locksAbove(), lock) {
		text = cmp.Or(c.env[tokenVar], "missing")
	}
	for _, held := range strings.Fields(c.env[heldVar]) { // also those around the innermost command
		if parts := strings.Split(held, "/"); text == "" && len(parts) == 3 && parts[1] == lock {
			text = parts[2]
		}
	}
	if text == "" {
		return 0, nil
	}
	token, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, usageError(fmt.Sprintf("the variable %s is missing, or no token: pass it on together with %s", tokenVar,
			lockVar))
	}
	return token, nil
}

// setValueCommand is `sidelock value set VALUE`.
type setValueCommand struct {
	Value string
	writeFlags
}

// Run writes the value. It prints nothing, because scripts call it often.
func (s *setValueCommand) Run(ctx context.Context, c *call) error {
	if err := s.check(c); err != nil {
		return err
	}
	data, err := s.data(c)
	if err != nil {
		return err
	}
	return s.write(ctx, c, func(cl *admin.Admin, only admin.Condition) error {
		_, err := cl.PutValue(ctx, s.Lock, data, only)
		return err
	})
}

// data returns the argument, or the standard input for -. It refuses an empty value: the program before a
// pipe may have failed.
func (s *setValueCommand) data(c *call) ([]byte, error) {
	data := []byte(s.Value)
	if s.Value == "-" {
		var err error
		if data, err = io.ReadAll(io.LimitReader(c.stdin, lease.MaxDataBytes+1)); err != nil {
			return nil, err
		}
	}
	if len(data) == 0 {
		return nil, usageError("the value is empty, and nothing was written; to delete it, use `sidelock value delete`")
	}
	if f := lease.ValidData(string(data)); f != nil {
		return nil, usageError(fmt.Sprintf("the value has more than %d bytes, which is the limit", lease.MaxDataBytes))
	}
	return data, nil
}

// deleteValueCommand is `sidelock value delete`.
type deleteValueCommand struct{ writeFlags }

// Run deletes the value.
func (d *deleteValueCommand) Run(ctx context.Context, c *call) error {
	if err := d.check(c); err != nil {
		return err
	}
	return d.write(ctx, c, func(cl *admin.Admin, only admin.Condition) error {
		return cl.DeleteValue(ctx, d.Lock, only)
	})
}

// valuesFlags has the flags of the commands that read many values.
type valuesFlags struct {
	Prefix string `flag:"prefix" placeholder:"TEXT" help:"Only names with this prefix."`
	connection
}

func (v *valuesFlags) read(ctx context.Context, c *call) ([]api.Value, error) {
	cl, err := v.connect(ctx, c)
	if err != nil {
		return nil, err
	}
	all := []api.Value{}
	for value, err := range cl.Values(ctx, admin.ListOptions{Prefix: v.Prefix}) {
		if err != nil {
			return nil, err
		}
		all = append(all, value)
	}
	return all, nil
}

// listValuesCommand is `sidelock value list`.
type listValuesCommand struct {
	valuesFlags
	outputFlag
}

// Run prints a table of values. It shows the beginning of each one.
func (l *listValuesCommand) Run(ctx context.Context, c *call) error {
	all, err := l.read(ctx, c)
	if err != nil {
		return err
	}
	if l.json() {
		c.out.json(api.ValueList{Values: all})
		return nil
	}
	if len(all) == 0 {
		c.out.line("no lock has a value")
		return nil
	}
	now := time.Now()
	rows := [][]string{{"LOCK", "VALUE", "BYTES", "VERSION", "WRITTEN"}}
	for _, v := range all {
		text := []rune(strings.ToValidUTF8(string(v.Data()), "\uFFFD"))
		if len(text) > shownOfValue {
			text = append(text[:shownOfValue], '…')
		}
		rows = append(rows, []string{v.Name, string(text), fmt.Sprint(v.Size), token(v.Version), c.formatTime(v.WrittenAt, now)})
	}
	c.out.table(rows)
	return nil
}

// shownOfValue is how many characters of a value a table shows.
const shownOfValue = 40
