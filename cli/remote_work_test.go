//go:build unix

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFindUnstoppableWork_RecognizesOnlyCommandsThatStartWork(t *testing.T) {
	for command, want := range map[string]string{
		"docker run --rm report":                                  "docker run",
		"/usr/bin/docker --context prod exec web report":          "docker exec",
		"docker.exe -D --tls -H tcp://db --log-level=info run db": "docker run",
		"docker container start report":                           "docker container start",
		"docker -c prod compose -f a.yaml --compatibility up":     "docker compose up",
		"docker-compose -p shop --verbose run report":             "docker-compose run",
		"podman -r run report":                                    "podman run",
		"nerdctl -n prod compose exec web report":                 "nerdctl compose exec",
		"kubectl -nprod exec web-0 -- report":                     "kubectl exec",
		"kubectl -n get --insecure-skip-tls-verify run report":    "kubectl run",
		"ssh db ./report":                                         "ssh",
		"systemctl --user -q start report":                        "systemctl start",
		"systemctl -qH db -- restart report":                      "systemctl restart",
		"systemd-run --wait report --scope":                       "systemd-run",
		"systemd-run --scope -p CPUQuota=10% ssh db":              "ssh",
		"sudo -Eu app MODE=full docker run report":                "docker run",
		"sudo -n --user app -- sudo systemctl start report":       "systemctl start",

		"./report run":                       "",
		"docker":                             "",
		"docker --context":                   "",
		"docker --context run ps":            "",
		"docker logs run":                    "",
		"docker --debug logs run":            "",
		"docker container logs run":          "",
		"docker compose pull":                "",
		"docker compose -p up logs start":    "",
		"docker-compose build run":           "",
		"kubectl get pod run":                "",
		"kubectl -n exec get pods":           "",
		"ssh-keygen -A":                      "",
		"systemctl status start":             "",
		"systemctl --no-pager status start":  "",
		"systemd-run --user --scope ./job":   "",
		"systemd-run -u job --scope ./job":   "",
		"sudo ./report":                      "",
		"sudo -u ssh ./report":               "",
		"sudo docker ps":                     "",
		"sidelock run a --on-lost x -- ssh ": "",
	} {
		got := ""
		if work := findUnstoppableWork(strings.Fields(command), true); work != nil {
			got, _, _ = strings.Cut(work.reason, " starts ")
		}
		if got != want {
			t.Errorf("%s: found %q, want %q", command, got, want)
		}
	}
}

// The arguments of each command are separated by commas.
func TestFindUnstoppableWork_BehindWrapper_IsFound(t *testing.T) {
	for command, want := range map[string]bool{
		"env,A=1,docker,run,report":                         true,
		"/usr/bin/env,-i,-u,HOME,--chdir=/,-,A=1,ssh,db":    true,
		"env,my-var=1,ssh,db":                               true,
		"sh,-c,ssh db $((1+1)) $(echo $(date))":             true,
		"nice,ssh,db":                                       true,
		"nice,-n,5,ssh,db":                                  true,
		"nice,-n,-5,ssh,db":                                 true,
		"nice,-5,ssh,db":                                    true,
		"nohup,docker,run,report":                           true,
		"timeout,1h,docker,run,report":                      true,
		"timeout,-k,5,-sINT,--foreground,1h,ssh,db":         true,
		"flock,-n,/run/lock,ssh,db":                         true,
		"flock,-xw,10,/run/lock,ssh,db":                     true,
		"flock,--nb,/run/lock,-c,ssh db":                    true,
		"sh,-c,exec docker run --rm report":                 true,
		"/bin/sh,-ec,A='1 2' ssh db;":                       true,
		"sh,-o,errexit,-c,ssh db,name,argument":             true,
		"sh,-c,docker run report >>/var/log/report 2>&1":    true,
		"sh,-c,2>/dev/null < input \\\n 'ssh' db\n":         true,
		`sh,-c,ssh db "a; b \" | c" 'd && e' f\;`:           true,
		"sh,-c,docker run r-$(date +%F | cat) `a; b`":       true,
		`nohup,nice,sh,-c,flock l -c 'timeout 1h "ssh" db'`: true,

		"env":                            false,
		"env,A=1":                        false,
		"env,-u,ssh,./report":            false,
		"timeout,1h":                     false,
		"timeout,1h,echo,ssh,docker,run": false,
		"flock,ssh,./report":             false,
		"flock,9":                        false,
		"sh,ssh":                         false,
		"sh,-c,":                         false,
		"sh,-c,exec":                     false,
		"sh,-c,docker ps":                false,
		"sh,-c,./report > ssh":           false,
		"sh,-c,'ssh db'":                 false,
		"sh,-c,ssh 'db":                  false,
		"sh,-c,./report,ssh":             false,
		"sh,-c,ssh db dump | gzip":       false,
		"sh,-c,ssh db start && ./wait":   false,
		"sh,-c,ssh db start; ./wait":     false,
		"sh,-c,ssh db start\n./wait":     false,
		"bash,-c,ssh db":                 false,
		"ionice,ssh,db":                  false,
	} {
		if got := findUnstoppableWork(strings.Split(command, ","), true) != nil; got != want {
			t.Errorf("%q: found is %v", command, got)
		}
	}
}

func TestFindUnstoppableWork_Unprivileged_FindsSudoWithCommand(t *testing.T) {
	for command, want := range map[string]bool{"sudo ./report": true, "sudo -nu app ./report": true, "sudo -v": false,
		"timeout 1h sudo ./report": true} {
		if got := findUnstoppableWork(strings.Fields(command), false) != nil; got != want {
			t.Errorf("%s: found is %v", command, got)
		}
	}
}

func TestFindUnstoppableWork_SafeForm_UsesSameProgram(t *testing.T) {
	for command, want := range map[string]string{
		"podman exec web report":         "podman exec CONTAINER HOLD -- CMD",
		"docker-compose exec web report": "docker-compose exec SERVICE HOLD -- CMD",
	} {
		if got := findUnstoppableWork(strings.Fields(command), true).safeForm; got != want {
			t.Errorf("%s: the safe form is %s", command, got)
		}
	}
}

// writeNoOpScript creates an executable with the given name, and returns its path.
func writeNoOpScript(t *testing.T, name string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte("#!/bin/sh\nexit 0\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestRemoteWork_WithoutOnLost_IsRefusedBeforeAnyRequest(t *testing.T) {
	t.Parallel()
	docker := writeNoOpScript(t, "docker")
	for _, args := range [][]string{{"run", "job"}, {"run", "job", "--once-per", "@daily"}, {"elect", "job"}} {
		p := startSidelock(t, newFakeSidecar(t), append(args, "--", docker, "run", "report")...)
		p.wantExit(ExitUsage) // the sidecar grants nothing, so a request would wait
		mustContain(t, p.log.String(), "sidelock "+args[0]+" NAME --on-lost 'docker rm -f job-$FENCING_TOKEN'", "--on-lost true")
	}
}

func TestRemoteWork_WithOnLost_RunsSilently(t *testing.T) {
	t.Parallel()
	s := newFakeSidecar(t)
	p := startSidelock(t, s, "run", "nightly", "--on-lost", "true", "--", writeNoOpScript(t, "docker"), "run", "report")
	s.nextStream(t).grantLock(17, longTTL, longTTL)
	close(s.nextRelease(t).proceed)
	p.wantExit(0)
	if p.messages() != "" {
		t.Errorf("said %q", p.log)
	}
}
