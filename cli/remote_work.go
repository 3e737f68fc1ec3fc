package cli

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/sidelock/sidelock/cli/internal/flags"
	"github.com/sidelock/sidelock/cli/internal/supervisor"
)

// remoteWorkCommands lists the commands that start work in a daemon or on another machine, so that terminating them does
// not stop the work. Each maps to a safe form, in which HOLD stands for `sidelock run NAME` or `sidelock elect NAME`.
// See also [commandAliases].
var remoteWorkCommands = map[string]string{
	"docker run": `HOLD --on-lost 'docker rm -f job-$FENCING_TOKEN' -- ` +
		`sh -c 'exec docker run --rm --name job-$FENCING_TOKEN IMAGE'`,
	"docker exec":  "docker exec CONTAINER HOLD -- CMD",
	"docker start": "HOLD --on-lost 'docker stop CONTAINER' -- docker start --attach CONTAINER",
	"docker compose run": `HOLD --on-lost 'docker rm -f job-$FENCING_TOKEN' -- ` +
		`sh -c 'exec docker compose run --rm --name job-$FENCING_TOKEN SERVICE'`,
	"docker compose exec":  "docker compose exec SERVICE HOLD -- CMD",
	"docker compose up":    "HOLD --on-lost 'docker compose stop' -- docker compose up",
	"docker compose start": "HOLD --on-lost 'docker compose stop' -- docker compose up",
	"kubectl exec":         "kubectl exec POD -- HOLD -- CMD",
	"kubectl run":          "kubectl run POD --image IMAGE --restart Never --command -- HOLD -- CMD",
	"ssh":                  "ssh HOST HOLD -- CMD",
	"systemctl start":      "ExecStart=HOLD -- CMD",
	"systemctl restart":    "ExecStart=HOLD -- CMD",
	"systemd-run":          "systemd-run HOLD -- CMD",
}

// commandAliases rewrites other spellings of a command to the one in [remoteWorkCommands].
var commandAliases = strings.NewReplacer("podman", "docker", "nerdctl", "docker", "-compose", " compose", " container ", " ")

// unstoppableWork describes a command whose work this process cannot stop.
type unstoppableWork struct {
	reason   string // a clause, such as "docker run starts work that sidelock cannot stop"
	safeForm string // as in remoteWorkCommands
}

// findUnstoppableWork returns nil unless command is known to start work that this process cannot stop. privileged tells
// whether this process may signal those of other users.
func findUnstoppableWork(command []string, privileged bool) *unstoppableWork {
	if len(command) == 0 {
		return nil
	}
	program := strings.TrimSuffix(filepath.Base(command[0]), ".exe")
	options, operands := splitOptions(program, command[1:])
	if program == "sudo" && len(operands) > 0 && !privileged {
		return &unstoppableWork{"sudo starts work as another user, which sidelock cannot stop", "sudo HOLD -- CMD"}
	}
	if wrapped := unwrapCommand(program, options, operands); wrapped != nil {
		return findUnstoppableWork(wrapped, privileged)
	}
	for name := program; ; {
		if safeForm, ok := remoteWorkCommands[commandAliases.Replace(name)]; ok {
			if program == "docker-compose" {
				safeForm = strings.ReplaceAll(safeForm, "docker compose", program)
			} else {
				safeForm = strings.ReplaceAll(safeForm, "docker", strings.TrimSuffix(program, "-compose"))
			}
			return &unstoppableWork{name + " starts work that sidelock cannot stop", safeForm}
		}
		if len(operands) == 0 || strings.Count(name, " ") >= 2 { // no entry has more than two subcommands
			return nil
		}
		name += " " + operands[0]
		_, operands = splitOptions(operands[0], operands[1:])
	}
}

// unhandledWork returns the work that would continue after a loss, or nil if none is known or there is a hook.
func (h *holdRunner) unhandledWork() *unstoppableWork {
	if h.onLostCommand != "" {
		return nil
	}
	return findUnstoppableWork(h.invocation.childArgs, canSignalOtherUsers())
}

// checkRemoteWork returns a usage error if the command needs --on-lost and has none. On a system without hooks, the user
// could not accept the risk, so the command only gets a warning from warnAboutRemoteWork.
func (h *holdRunner) checkRemoteWork() error {
	work := h.unhandledWork()
	if work == nil || !supervisor.HookIsAvailable() {
		return nil
	}
	return flags.UsageError(fmt.Sprintf("%s, so it could overlap with the next holder of the %s\n"+
		"use this form instead: %s\nor accept the risk with --on-lost true",
		work.reason, h.kind, strings.Replace(work.safeForm, "HOLD", h.invocation.commandPath+" NAME", 1)))
}

// warnAboutRemoteWork prints a warning if the command's work would continue after a loss.
func (h *holdRunner) warnAboutRemoteWork() {
	if work := h.unhandledWork(); work != nil {
		h.progress.print("warning: %s, so it could overlap with the next holder of the %s. This system has no "+
			"--on-lost, so run sidelock next to the work if you can", work.reason, h.kind)
	}
}
