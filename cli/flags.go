package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"
)

// addFlags adds a flag to cmd for each field of the struct that has a tag flag. The value of the
// tag is the name of the flag, and any aliases. The other tags are:
//
//	help         the text of the flag in --help
//	placeholder  what --help shows as the value
//	default      the value if the flag is not set
//	enum         the allowed values
//	required     the flag must be set
//	env          a variable can set the flag; of an embedded struct: all its flags
//	secure       an empty variable is an error: it must not switch security off
//	hidden       --help does not show the flag
func addFlags(cmd *cobra.Command, fields reflect.Value) {
	cmd.Flags().SortFlags = false // the fields have a useful order
	for _, field := range reflect.VisibleFields(fields.Type()) {
		names, ok := field.Tag.Lookup("flag")
		if !ok {
			continue
		}
		v := &flagValue{field: fields.FieldByIndex(field.Index), StructTag: field.Tag}
		for depth := range field.Index {
			_, env := fields.Type().FieldByIndex(field.Index[:depth+1]).Tag.Lookup("env")
			v.env = v.env || env
		}
		standard, enum := v.Get("default"), v.Get("enum")
		if standard != "" {
			if err := v.Set(standard); err != nil {
				panic(fmt.Sprintf("default of --%s: %v", names, err))
			}
			v.changed = false
		}
		for name := range strings.SplitSeq(names, ",") {
			f := &pflag.Flag{Name: name, Usage: v.Get("help"), Value: v, DefValue: standard, Hidden: v.has("hidden")}
			if configurable(f) {
				f.Usage += " ($" + envName(name) + ")"
			}
			if v.Type() == "bool" {
				f.NoOptDefVal = "true"
			}
			cmd.Flags().AddFlag(f)
			if v.has("required") {
				_ = cmd.MarkFlagRequired(name) // fails only if there is no such flag
			}
			if enum != "" {
				values := cobra.FixedCompletions(strings.Split(enum, ","), cobra.ShellCompDirectiveNoFileComp)
				_ = cmd.RegisterFlagCompletionFunc(name, values) // likewise
			}
		}
	}
}

// configurable reports whether variables and the configuration file may set the flag. They describe a
// sidecar, and how to reach it. Options of one run have no variable, because it would reach the
// commands inside a job.
func configurable(f *pflag.Flag) bool {
	v, ours := f.Value.(*flagValue)
	return ours && v.env
}

// flagValue sets a field of a command from text. It implements pflag.Value.
type flagValue struct {
	field reflect.Value
	reflect.StructTag
	env     bool // a variable can set it
	changed bool // a list has items other than its default
}

func (v *flagValue) has(tag string) bool {
	_, ok := v.Lookup(tag)
	return ok
}

// Type returns the placeholder for the value in --help.
func (v *flagValue) Type() string {
	if v.field.Kind() == reflect.Bool {
		return "bool" // pflag shows no value
	}
	return v.Get("placeholder")
}

// String returns the present value.
func (v *flagValue) String() string { return fmt.Sprint(v.field) }

// Set decodes a value. A list gets further items each time.
func (v *flagValue) Set(text string) (err error) {
	if text == "" {
		return errors.New("the value is empty: leave it out, or name one")
	}
	if strings.HasPrefix(text, "--") { // pflag takes the next flag for a missing value
		return fmt.Errorf("the value is missing: %q begins with --", text)
	}
	if path := slices.Contains([]string{"DIR", "FILE", "PATH"}, v.Type()); path && strings.ContainsAny(text[:1], `"'`) {
		return fmt.Errorf("%s begins with a quote: leave the quotes out (`docker run --env-file` keeps them)", text)
	}
	wanted := strings.ReplaceAll(v.Get("enum"), ",", ", ")
	if wanted != "" && !slices.Contains(strings.Split(wanted, ", "), text) {
		return fmt.Errorf("%q is not one of %s", text, wanted)
	}
	switch p := v.field.Addr().Interface().(type) {
	case *string:
		*p = text
	case *[]string:
		if !v.changed {
			*p, v.changed = nil, true
		}
		return addItems(p, text)
	case *bool:
		*p, wanted = slices.Contains([]string{"true", "yes", "1"}, strings.ToLower(text)), "true or false"
		if !*p && !slices.Contains([]string{"false", "no", "0"}, strings.ToLower(text)) {
			err = strconv.ErrSyntax
		}
	case *int:
		*p, err = strconv.Atoi(text)
		wanted = "a whole number"
	case *uint64:
		*p, err = strconv.ParseUint(text, 10, 64)
		wanted = "a whole number"
	case *time.Duration:
		*p, err = time.ParseDuration(text)
		wanted = "a duration, such as 500ms, 30s or 1h30m"
	}
	if err != nil {
		return fmt.Errorf("%q is not %s", text, wanted)
	}
	return nil
}

// addItems adds the items of a text with commas between them. It drops spaces around items, and
// repeated items.
func addItems(list *[]string, text string) error {
	for item := range strings.SplitSeq(text, ",") {
		item = strings.TrimSpace(item)
		if item == "" {
			return fmt.Errorf("%q has an empty item", text)
		}
		if !slices.Contains(*list, item) {
			*list = append(*list, item)
		}
	}
	return nil
}

const envPrefix = "SIDELOCK_"

// envName returns the variable of a flag: SIDELOCK_DATA_DIR of --data-dir.
func envName(flag string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// environment holds the variables that Main was given.
type environment map[string]string

func newEnvironment(env []string) environment {
	e := make(environment, len(env))
	for _, pair := range env {
		if name, value, ok := strings.Cut(pair, "="); ok {
			e[name] = value
		}
	}
	return e
}

// setting is the value of a flag from outside the command line.
type setting struct {
	value  string
	origin string // "SIDELOCK_VOTERS" or "sidelock.yaml:3"
}

// readSources sets the flags that the command line does not set: from the environment, else from
// the configuration file. It records the origin of each flag.
func (c *call) readSources(flags *pflag.FlagSet) error {
	flags.Visit(func(f *pflag.Flag) { c.origin[f.Name] = "" })
	variables := map[string]setting{}
	flags.VisitAll(func(f *pflag.Flag) {
		// An empty variable counts as not set, because Compose files and charts write X=${X}.
		name := envName(f.Name)
		if value, set := c.env[name]; set && configurable(f) && (value != "" || f.Value.(*flagValue).has("secure")) {
			variables[f.Name] = setting{value, name}
		}
	})
	if err := c.apply(variables, flags); err != nil {
		return err
	}
	if !c.isSet("config") {
		return nil
	}
	file, err := readConfigFile(flags.Lookup("config").Value.String(), flags)
	if err != nil {
		return fmt.Errorf("--config: %w", err)
	}
	return c.apply(file, flags)
}

// apply sets the flags that are not set yet. Its error has a line for each wrong value.
func (c *call) apply(settings map[string]setting, flags *pflag.FlagSet) error {
	var errs []error
	flags.VisitAll(func(f *pflag.Flag) {
		if s, ok := settings[f.Name]; ok && !f.Changed {
			c.origin[f.Name] = s.origin
			errs = append(errs, c.explainValue(flags.Set(f.Name, s.value)))
		}
	})
	return errors.Join(errs...)
}

// readConfigFile reads a YAML mapping of flags, without their dashes, to values.
func readConfigFile(path string, flags *pflag.FlagSet) (map[string]setting, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var keys map[string]yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(content))
	if err := decoder.Decode(&keys); err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s: it has more than one document: leave out the --- between them", path)
	}
	settings := map[string]setting{}
	for key, value := range keys {
		origin := fmt.Sprintf("%s:%d", path, value.Line)
		flag := flags.Lookup(key)
		if flag == nil || key == "config" || !configurable(flag) {
			return nil, fmt.Errorf("%s: unknown key %q: keys are the flags of this command, without dashes", origin,
				key)
		}
		items := make([]string, 1)
		if flag.Value.(*flagValue).field.Kind() == reflect.Slice && value.Kind == yaml.SequenceNode {
			err = value.Decode(&items)
		} else {
			err = value.Decode(&items[0])
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %s: %w", origin, key, err)
		}
		settings[key] = setting{strings.Join(items, ","), origin}
	}
	return settings, nil
}

// unknownVariables warns of each SIDELOCK_* variable that no command reads. Other programs and
// releases may read it, so it is no error. Kubernetes sets SIDELOCK_SERVICE_* and SIDELOCK_PORT*
// for a service that is called sidelock.
func unknownVariables(root *cobra.Command, env environment) (warnings []string) {
	known := []string{lockVar, electionVar, heldVar, roundVar, apiKeyVar}
	for _, command := range root.Commands() {
		command.Flags().VisitAll(func(f *pflag.Flag) {
			if configurable(f) {
				known = append(known, envName(f.Name))
			}
		})
	}
	for name := range env {
		own, ours := strings.CutPrefix(name, envPrefix)
		if ours && !slices.Contains(known, name) && !strings.HasPrefix(own, "SERVICE_") && !strings.HasPrefix(own, "PORT") {
			warnings = append(warnings, fmt.Sprintf("environment variable %s is not known and was ignored", name))
		}
	}
	slices.Sort(warnings)
	return warnings
}
