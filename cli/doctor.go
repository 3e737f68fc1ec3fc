package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/sidelock/sidelock/cli/doctor"
	"github.com/sidelock/sidelock/internal/version"
)

// doctorCommand is `sidelock doctor`. It takes the settings of serve.
type doctorCommand struct{ serveCommand }

const doctorHelp = `Find what keeps a sidecar from starting or joining: configuration, disk, ports,
certificates, peers. Run it with the flags, variables and file of serve.`

// Run prints a line for each finding. It fails if one of them is a failure.
func (v *doctorCommand) Run(ctx context.Context, c *call) error {
	count := map[doctor.Verdict]int{}
	v.examine(ctx, c, func(f doctor.Finding) {
		count[f.Verdict]++
		printFinding(c.out, f)
	})
	c.out.line("\n%s, %s, %d in order", plural(count[doctor.Fail], "failure"), plural(count[doctor.Warn], "warning"),
		count[doctor.OK])
	switch {
	case ctx.Err() != nil:
		return &exitError{code: ExitFailed, text: "interrupted: not all checks were made"}
	case count[doctor.Fail] > 0:
		return exitWith(ExitFailed)
	}
	return nil
}

// examine makes the checks of serve and, if the configuration is correct, those of the machine and
// the peers.
func (v *doctorCommand) examine(ctx context.Context, c *call, add func(doctor.Finding)) {
	configuration := func(verdict doctor.Verdict, found string) {
		add(doctor.Finding{Check: doctor.Configuration, Verdict: verdict, Found: found})
	}
	err := errors.Join(v.check(c), v.noRoute)
	for _, w := range v.Warnings {
		configuration(doctor.Warn, w)
	}
	if err != nil {
		for line := range strings.SplitSeq(err.Error(), "\n") {
			configuration(doctor.Fail, line)
		}
		configuration(doctor.Warn, "the other checks are made when the configuration is correct")
		return
	}
	configuration(doctor.OK, "node "+v.Node+", peers dial "+v.PeerAdvertise+", data in "+v.DataDir)
	doctor.Examine(ctx, v.Serve, version.Get().Version, add)
}

func printFinding(p *printer, f doctor.Finding) {
	text := f.Found
	if f.Subject != "" {
		text = f.Subject + ": " + text
	}
	if f.Do != "" {
		text += ". What to do: " + f.Do
	}
	// Errors of libraries may have several lines.
	p.line("%-4s  %-15s  %s", f.Verdict, f.Check, safe(strings.Join(strings.Fields(text), " ")))
}
