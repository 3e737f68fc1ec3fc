//go:build unix

package cli

import (
	"os"
	"strings"
	"testing"
	"time"
)

// The container of `docker run` keeps running after the client exits.
func TestRun_LockLost_OnLostFinishesBeforeRelease(t *testing.T) {
	t.Parallel()
	stopped := t.TempDir() + "/stopped"
	s, p, h, _ := runNightly(t, longTTL, longTTL,
		append([]string{"--on-lost", "sleep 0.5; echo $$ >" + stopped}, shellArgs("exec sleep 1000")...)...)
	h.send(`{"event":"lost","reason":"force_released"}`)
	d := s.nextRelease(t)
	if _, err := os.Stat(stopped); err != nil {
		t.Errorf("lock was released before --on-lost finished: %v", err)
	}
	close(d.proceed)
	p.wantExit(ExitLockLost)
}

func TestRun_OnLostHangs_IsKilled(t *testing.T) {
	t.Parallel()
	_, p, h, _ := runNightly(t, 2*time.Second, 2*time.Second,
		append([]string{"--on-lost", "sleep 1000 & wait"}, shellArgs("exec sleep 1000")...)...)
	h.send(`{"event":"lost","reason":"expired"}`)
	p.wantExit(ExitLockLost)
	mustContain(t, p.log.String(), "--on-lost was killed after")
}

func TestStartsRemoteWork_RecognizesRemoteClients(t *testing.T) {
	for command, want := range map[string]bool{
		"docker run --rm report": true, "/usr/bin/docker --context prod exec web report": true, "docker ps": false,
		"docker compose run report": true, "ssh db ./report": true, "kubectl exec web-0 -- report": true,
		"kubectl get pods": false, "systemctl start report": true, "systemctl status report": false, "./report run": false,
	} {
		if startsRemoteWork(strings.Fields(command)) != want {
			t.Errorf("%s: want %v", command, want)
		}
	}
}

func TestRun_DockerWithoutOnLost_PrintsHint(t *testing.T) {
	t.Parallel()
	docker := t.TempDir() + "/docker"
	if err := os.WriteFile(docker, []byte("#!/bin/sh\nexit 0\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, onLost := range []string{"", "docker kill report"} {
		s := newFakeSidecar(t)
		args := []string{"run", "nightly", "--", docker, "run", "report"}
		if onLost != "" {
			args = append([]string{"run", "--on-lost", onLost}, args[1:]...)
		}
		p := startSidelock(t, s, args...)
		s.nextStream(t).grantLock(17, longTTL, longTTL)
		close(s.nextRelease(t).proceed)
		p.wantExit(0)
		if hint := strings.Contains(p.log.String(), "--on-lost"); hint != (onLost == "") {
			t.Errorf("--on-lost %q: said %q", onLost, p.log)
		}
	}
}
