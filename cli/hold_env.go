package cli

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/sidelock/sidelock/client"
)

// heldGrantsEnvVar names the environment variable that lists every grant under which a command runs, including those of
// outer `run` and `elect` commands. Each entry has the form kind/name/token, as in "lock/nightly/17
// election/boss/18", and the name is percent-encoded. Grants are identified by fencing token because lease IDs are
// secret.
const heldGrantsEnvVar = envPrefix + "HELD"

// supervisorGroupsEnvVar names the environment variable that lists the process groups of the enclosing `run` and
// `elect` commands, if they have a terminal.
const supervisorGroupsEnvVar = envPrefix + "SUPERVISOR_GROUPS"

// nameSeparator separates the names in [lockEnvVar]. No name can contain it.
const nameSeparator = "\n"

// heldGrantEntry returns the entry for a grant in [heldGrantsEnvVar].
func (h *holdRunner) heldGrantEntry(name string, token uint64) string {
	return fmt.Sprintf("%s/%s/%d", h.kind, url.PathEscape(name), token)
}

// checkNestedDeadlock returns an error if an enclosing `run` or `elect` holds a grant that conflicts with the
// requested one, as in `sidelock run a -- sidelock run a -- job`. The inner command would wait for the lock, and
// the outer one would not release it until the inner one exits.
func (h *holdRunner) checkNestedDeadlock() error {
	enclosing := strings.Fields(h.invocation.env[heldGrantsEnvVar])
	if len(enclosing) == 0 {
		return nil
	}
	for _, name := range h.names {
		// If the lookup fails, a deadlock goes undetected. The user can still spot it, because the message printed
		// while waiting names the holder.
		for _, other := range h.lookupResource(context.Background(), name).Holders {
			exclusive := orZero(other.Limit) == 1 || h.options.Limit == 0 || h.options.Limit == 1
			if exclusive && slices.Contains(enclosing, h.heldGrantEntry(name, other.Token)) {
				text := fmt.Sprintf(
					"%s %s is held by an enclosing command (token %d), so waiting for it would deadlock; "+
						"use another name, or omit this %s", h.kind, formatName(name), other.Token, h.invocation.commandPath)
				return &exitError{code: ExitUsage, message: text}
			}
		}
	}
	return nil
}

// onLostEnv returns the environment for the --on-lost command. It is that of the command, except that
// [heldGrantsEnvVar] does not list this grant, which would mark the hook as one of the processes to terminate.
func (h *holdRunner) onLostEnv(token uint64) []string {
	return append(h.childEnv(token), heldGrantsEnvVar+"="+h.invocation.env[heldGrantsEnvVar]) // the last value wins
}

// childEnv returns the environment for the command: that of this process, plus variables that describe the grant.
//
// Connection flags such as --server are passed on as variables too, so that a nested `sidelock value` uses the
// same sidecar. The default sidecar might belong to another cluster, in which the lock has a different value.
func (h *holdRunner) childEnv(token uint64) (list []string) {
	env := maps.Clone(h.invocation.env)
	delete(env, lockEnvVar)
	delete(env, electionEnvVar)
	delete(env, apiKeyEnvVar) // a command that needs the key can read --api-key-file
	nameVar := lockEnvVar
	if h.kind == client.KindElection {
		nameVar = electionEnvVar
	}
	env[fencingTokenEnvVar], env[nameVar] = strconv.FormatUint(token, 10), strings.Join(h.names, nameSeparator)
	if h.options.Round != "" {
		env[roundEnvVar] = h.options.Round
	}
	for flag, value := range map[string]string{
		"server":          h.clientFlags.serverURL(),
		"api-key-file":    h.clientFlags.APIKeyFile,
		"api-ca":          h.clientFlags.APICA,
		"api-client-cert": h.clientFlags.APIClientCert,
		"api-client-key":  h.clientFlags.APIClientKey,
	} {
		if h.invocation.isFlagOnCommandLine(flag) {
			env[envName(flag)] = value
		}
	}
	for _, name := range h.names {
		env[heldGrantsEnvVar] = strings.TrimSpace(env[heldGrantsEnvVar] + " " + h.heldGrantEntry(name, token))
	}
	for name, value := range env {
		list = append(list, name+"="+value)
	}
	return list
}
