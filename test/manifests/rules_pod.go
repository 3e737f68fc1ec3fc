package manifests

import (
	"cmp"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// checkNativeSidecar checks that the application starts only after the sidecar has started, and that the sidecar stops
// only after the application has exited.
func checkNativeSidecar(w workload, errorf reportFunc) {
	if w.isCentral() {
		return
	}
	c := w.sidecar()
	if c.RestartPolicy == nil || *c.RestartPolicy != corev1.ContainerRestartPolicyAlways || c.StartupProbe == nil {
		errorf("%s: want an init container named sidelock with restartPolicy Always and a startup probe", w.name)
	}
	if len(w.podTemplate.Spec.InitContainers) == 0 || w.podTemplate.Spec.InitContainers[0].Name != "sidelock" {
		errorf("%s: sidelock must be the first init container, so that it starts first and stops last", w.name)
	}
}

// checkSettings checks that all settings are environment variables, which `sidelock doctor` inherits under kubectl
// exec, and that each corresponds to a flag of serve. At run time, an unknown variable would only log a warning.
// SIDELOCK_SERVER is for the commands that run in the container.
func checkSettings(m *manifest, f serverFacts, errorf reportFunc) {
	for _, w := range m.workloads() {
		if args := w.sidecar().Args; !slices.Equal(args, []string{"serve"}) {
			errorf("%s: the arguments are %v, want only serve", w.name, args)
		}
		for _, e := range w.sidecar().Env {
			ours := strings.HasPrefix(e.Name, "SIDELOCK_")
			if ours && e.Name != "SIDELOCK_SERVER" && !f.serveFlags[flagForEnv(e.Name)] {
				errorf("%s: %s does not correspond to a flag of sidelock serve", w.name, e.Name)
			}
			if !ours && e.Name != "GOMEMLIMIT" {
				errorf("%s: unexpected environment variable %s in the sidecar", w.name, e.Name)
			}
		}
	}
}

// checkProbes checks that the probes target --ops-addr. The startup probe lets the application start as soon as it
// can acquire locks, and never gives up. The readiness probe also makes a rolling update wait for the other voters.
// Both fail open, except in jobs and on voters with volumes.
func checkProbes(w workload, errorf reportFunc) {
	c := w.sidecar()
	startup, readiness := "/readyz", "/readyz?stable=1"
	if w.isEphemeral() && w.kind != "CronJob" {
		startup += "?fail_open=1"
		readiness += "&fail_open=1"
	}
	for _, p := range []struct {
		what, path string
		probe      *corev1.Probe
		optional   bool
	}{
		{"startup", startup, c.StartupProbe, false},
		{"readiness", readiness, c.ReadinessProbe, !w.canBeMember()},
		{"liveness", "/livez", c.LivenessProbe, false},
	} {
		if p.probe == nil && p.optional {
			continue
		}
		if p.probe == nil || p.probe.HTTPGet == nil {
			errorf("%s: no %s probe", w.name, p.what)
			continue
		}
		get := p.probe.HTTPGet
		port := cmp.Or(int(get.Port.IntVal), namedPort(c, get.Port.StrVal))
		if get.Path != p.path || port != addrPort(w.flagValue("ops-addr")) || get.Host != "" {
			errorf("%s: the %s probe requests %s on port %s, want %s on the port of --ops-addr %s", w.name, p.what, get.Path,
				get.Port.String(), p.path, w.flagValue("ops-addr"))
		}
	}
	if p := c.StartupProbe; p != nil && p.FailureThreshold != math.MaxInt32 {
		errorf("%s: the startup probe restarts a waiting node after %d failures", w.name, p.FailureThreshold)
	}
}

// namedPort returns the number of a container's named port, or 0 if there is none.
func namedPort(c corev1.Container, name string) int {
	for _, p := range c.Ports {
		if p.Name == name {
			return int(p.ContainerPort)
		}
	}
	return 0
}

// addrPort returns the port of an address, or -1 if it has none.
func addrPort(addr string) int {
	port, err := strconv.Atoi(addr[strings.LastIndexByte(addr, ':')+1:])
	if err != nil {
		return -1
	}
	return port
}

// gracePeriod returns the termination grace period of the workload's pods.
func (w workload) gracePeriod() time.Duration {
	if s := w.podTemplate.Spec.TerminationGracePeriodSeconds; s != nil {
		return time.Duration(*s) * time.Second
	}
	return corev1.DefaultTerminationGracePeriodSeconds * time.Second
}

// checkGracePeriod checks that the termination grace period of a dedicated pod covers the node's entire shutdown.
func checkGracePeriod(m *manifest, f serverFacts, errorf reportFunc) {
	for _, w := range m.workloads() {
		if !w.isCentral() {
			continue
		}
		drain := f.drainTimeout
		if s := w.flagValue("drain-timeout"); s != "" {
			var err error
			if drain, err = time.ParseDuration(s); err != nil {
				errorf("%s: --drain-timeout: %v", w.name, err)
			}
		}
		if need := drain + f.leaveTimeout + f.closeTimeout; w.gracePeriod() < need {
			errorf("%s: terminationGracePeriodSeconds is less than %s", w.name, need)
		}
	}
}

// checkImageVersionTags checks that every image has a version tag.
func checkImageVersionTags(w workload, errorf reportFunc) {
	for _, c := range w.containers() {
		_, tag, ok := strings.Cut(path.Base(c.Image), ":")
		if !ok || tag == "" || tag == "latest" {
			errorf("%s: the image %q of %s has no version tag", w.name, c.Image, c.Name)
		}
	}
}

// checkPrivileges checks that the sidecar neither runs as root nor has more privileges than it needs.
func checkPrivileges(w workload, errorf reportFunc) {
	s := w.sidecar().SecurityContext
	if s == nil || s.AllowPrivilegeEscalation == nil || *s.AllowPrivilegeEscalation || s.ReadOnlyRootFilesystem == nil ||
		!*s.ReadOnlyRootFilesystem ||
		s.Capabilities == nil || len(s.Capabilities.Drop) != 1 || s.Capabilities.Drop[0] != "ALL" ||
		len(s.Capabilities.Add) > 0 ||
		s.RunAsNonRoot == nil || !*s.RunAsNonRoot || s.RunAsUser == nil || *s.RunAsUser == 0 || s.SeccompProfile == nil ||
		s.SeccompProfile.Type != corev1.SeccompProfileTypeRuntimeDefault {
		errorf("%s: the sidecar has more privileges than it needs", w.name)
	}
}

// checkResources checks that the sidecar has resource requests, a memory limit above GOMEMLIMIT, and no CPU limit.
func checkResources(w workload, errorf reportFunc) {
	r := w.sidecar().Resources
	if r.Requests.Cpu().IsZero() || r.Requests.Memory().IsZero() || r.Limits.Memory().IsZero() ||
		!r.Limits.Cpu().IsZero() {
		errorf("%s: the sidecar must have CPU and memory requests, a memory limit, and no CPU limit", w.name)
	}
	for _, e := range w.sidecar().Env {
		if e.Name != "GOMEMLIMIT" {
			continue
		}
		soft, err := resource.ParseQuantity(strings.TrimSuffix(e.Value, "B"))
		if err != nil || soft.Cmp(*r.Limits.Memory()) >= 0 {
			errorf("%s: GOMEMLIMIT %s is not below the limit of %s", w.name, e.Value, r.Limits.Memory())
		}
	}
}

// checkLeaveHook checks that an ephemeral voter starts to give up its vote as soon as its pod is deleted. SIGTERM comes
// too late if the application uses its whole grace period.
func checkLeaveHook(w workload, errorf reportFunc) {
	if !w.canBeMember() || !w.isEphemeral() {
		return
	}
	want := []string{"/sidelock", "leave"}
	l := w.sidecar().Lifecycle
	if l == nil || l.PreStop == nil || l.PreStop.Exec == nil || !slices.Equal(l.PreStop.Exec.Command, want) {
		errorf("%s: the preStop hook must run %v", w.name, want)
	}
}

// checkTopologySpread checks that pods are spread across hosts and zones where possible. An application's pods
// need no constraints.
func checkTopologySpread(w workload, errorf reportFunc) {
	if !w.isCentral() && len(w.podTemplate.Spec.TopologySpreadConstraints) == 0 {
		return
	}
	keys := map[string]bool{}
	for _, s := range w.podTemplate.Spec.TopologySpreadConstraints {
		keys[s.TopologyKey] = selectorMatches(s.LabelSelector, w.podTemplate.Labels) &&
			s.WhenUnsatisfiable == corev1.ScheduleAnyway &&
			(w.kind != "Deployment" || slices.Contains(s.MatchLabelKeys, "pod-template-hash"))
	}
	if !keys["topology.kubernetes.io/zone"] || !keys["kubernetes.io/hostname"] {
		errorf("%s: its pods are not spread across hosts and zones", w.name)
	}
}
