package manifests

import (
	"fmt"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// peerSecret is the name of the Secret that all workloads of a cluster mount.
const peerSecret = "sidelock-peer"

// These are the conventional ports.
const (
	apiPort  = 5625
	peerPort = 5626
	opsPort  = 5627
)

func selectorMatches(s *metav1.LabelSelector, on map[string]string) bool {
	selector, err := metav1.LabelSelectorAsSelector(s)
	return err == nil && !selector.Empty() && selector.Matches(labels.Set(on))
}

// member reports whether the sidecars of a workload can be Raft members.
func (w workload) member() bool { return w.setting("role") != "proxy" }

// checkSecret checks that only the sidecar mounts the peer secret, and that the secret can be rotated without a
// restart.
func checkSecret(m *manifest, _ serverFacts, errorf reportFunc) {
	for _, w := range m.workloads() {
		file := w.setting("peer-secret-file")
		mounted, ok := findMount(w.sidecar(), file)
		source := w.volume(mounted.Name).Secret
		switch {
		case !ok || source == nil || !mounted.ReadOnly || mounted.SubPath != "":
			errorf("%s: %s is not a read-only secret that is updated", w.name, file)
			continue
		case source.SecretName != peerSecret:
			errorf("%s: the secret is called %s, and not %s for all that share it, whatever is in it", w.name, source.SecretName,
				peerSecret)
		case source.DefaultMode == nil || *source.DefaultMode&0o337 != 0:
			errorf("%s: the secret can be read by others, or written", w.name)
		}
		for _, c := range w.pod.Spec.Containers {
			if _, too := findMount(c, file); too || mountsVolume(c, mounted.Name) {
				errorf("%s: %s has the secret too", w.name, c.Name)
			}
		}
		for _, s := range m.secrets {
			if key := strings.TrimPrefix(file, mounted.MountPath+"/"); s.Name != source.SecretName || len(s.Data[key]) == 0 {
				errorf("%s: no %s in a secret %s", w.name, key, source.SecretName)
			}
		}
		if w.kind != "CronJob" && len(m.secrets) != 1 {
			errorf("%s: %d secrets, want one", w.name, len(m.secrets))
		}
	}
}

func mountsVolume(c corev1.Container, name string) bool {
	for _, m := range c.VolumeMounts {
		if m.Name == name {
			return true
		}
	}
	return false
}

// checkVolumes checks that the data directory is on a persistent volume, or else that --ephemeral is set.
func checkVolumes(m *manifest, _ serverFacts, errorf reportFunc) {
	for _, w := range m.workloads() {
		mounted, ok := findMount(w.sidecar(), w.setting("data-dir"))
		if !ok || mounted.ReadOnly {
			errorf("%s: --data-dir %s is on no volume", w.name, w.setting("data-dir"))
		}
		persistent := false
		for _, c := range w.claims {
			persistent = persistent || c.Name == mounted.Name
		}
		if dir := w.volume(mounted.Name).EmptyDir; !persistent && (dir == nil || dir.SizeLimit == nil) {
			errorf("%s: the volume of --data-dir is neither a claim nor a bounded emptyDir", w.name)
		}
		if ephemeral := w.setting("ephemeral") == "true"; ephemeral == persistent {
			errorf("%s: --ephemeral is %v, and that the data outlives the pod %v", w.name, ephemeral, persistent)
		}
	}
}

// checkAPINotExposed checks that the API listens on its default loopback address and that no port or Service exposes
// it.
func checkAPINotExposed(m *manifest, _ serverFacts, errorf reportFunc) {
	for _, w := range m.workloads() {
		for _, flag := range []string{"api-addr", "api-insecure-no-tls", "api-insecure-no-auth"} {
			if w.setting(flag) != "" {
				errorf("%s: --%s is set", w.name, flag)
			}
		}
		for _, c := range w.containers() {
			for _, p := range c.Ports {
				if p.ContainerPort == apiPort || p.HostPort != 0 {
					errorf("%s: %s shows port %d", w.name, c.Name, p.ContainerPort)
				}
			}
		}
		if w.pod.Spec.HostNetwork {
			errorf("%s: is on the network of its machine, whose loopback is everybody's", w.name)
		}
	}
	for _, s := range m.services {
		for _, p := range s.Spec.Ports {
			if p.Port == apiPort || p.TargetPort.IntValue() == apiPort {
				errorf("the service %s leads to the API", s.Name)
			}
		}
	}
}

// checkService checks that --join names a headless Service that resolves to all members, including those that are not
// ready.
func checkService(m *manifest, _ serverFacts, errorf reportFunc) {
	for _, w := range m.workloads() {
		name, port, _ := strings.Cut(strings.TrimPrefix(w.setting("join"), "dns:"), ":")
		if port != strconv.Itoa(peerPort) || addrPort(w.setting("peer-addr")) != peerPort ||
			namedPort(w.sidecar(), "peer") != peerPort {
			errorf("%s: --join, --peer-addr and the port do not agree on %d", w.name, peerPort)
		}
		if !w.member() {
			continue
		}
		var s corev1.Service
		for _, candidate := range m.services {
			if candidate.Name == name {
				s = candidate
			}
		}
		if s.Spec.ClusterIP != corev1.ClusterIPNone || !s.Spec.PublishNotReadyAddresses || len(s.Spec.Ports) != 1 ||
			s.Spec.Ports[0].Port != peerPort || s.Spec.Ports[0].TargetPort.IntValue() != peerPort {
			errorf("%s: %s is no headless service of port %d that has addresses which are not ready", w.name, name, peerPort)
		}
	}
}

// checkNetworkPolicy checks that ingress is allowed only from the cluster's sidecars and from Prometheus.
func checkNetworkPolicy(m *manifest, _ serverFacts, errorf reportFunc) {
	if len(m.policies) == 0 && len(m.services) == 0 {
		return // a job that relies on those of an existing cluster
	}
	if len(m.policies) != 1 {
		errorf("%d policies, want one", len(m.policies))
		return
	}
	spec := m.policies[0].Spec
	rulesByPort := map[int]int{}
	for _, rule := range spec.Ingress {
		for _, p := range rule.Ports {
			rulesByPort[p.Port.IntValue()]++
			if own := p.Port.IntValue() == peerPort; own && !allowsOnlyClusterPods(rule.From, &spec.PodSelector) || !own &&
				!allowsOnlyOneNamespace(rule.From) {
				errorf("port %s is open to others than it should be", p.Port)
			}
		}
	}
	if len(rulesByPort) != 2 || rulesByPort[peerPort] != 1 || rulesByPort[opsPort] != 1 || len(spec.PolicyTypes) != 1 ||
		spec.PolicyTypes[0] != networkingv1.PolicyTypeIngress {
		errorf("ports %v are open, want %d and %d", rulesByPort, peerPort, opsPort)
	}
}

// allowsOnlyClusterPods reports whether from selects only the pods that the policy applies to, in the same namespace.
func allowsOnlyClusterPods(from []networkingv1.NetworkPolicyPeer, group *metav1.LabelSelector) bool {
	return len(from) == 1 && from[0].NamespaceSelector == nil && from[0].IPBlock == nil &&
		from[0].PodSelector.String() == group.String()
}

// allowsOnlyOneNamespace reports whether from selects only pods in a single named namespace.
func allowsOnlyOneNamespace(from []networkingv1.NetworkPolicyPeer) bool {
	return len(from) == 1 && from[0].IPBlock == nil && from[0].NamespaceSelector != nil &&
		from[0].NamespaceSelector.MatchLabels["kubernetes.io/metadata.name"] != ""
}

// checkDisruptionBudget checks that only one pod can be evicted at a time.
func checkDisruptionBudget(m *manifest, _ serverFacts, errorf reportFunc) {
	for _, w := range m.workloads() {
		count := 0
		for _, b := range m.budgets {
			if selectorMatches(b.Spec.Selector, w.pod.Labels) {
				count++
				if maxUnavailable := b.Spec.MaxUnavailable; maxUnavailable == nil || *maxUnavailable != intstr.FromInt32(1) || b.Spec.MinAvailable != nil {
					errorf("%s: the budget does not allow for one", w.name)
				}
			}
		}
		if w.kind != "CronJob" && count != 1 {
			errorf("%s: %d budgets, want one", w.name, count)
		}
	}
}

// checkSelectors checks that each label selector matches the intended pods. In particular, the Service must select
// members but not proxies.
func checkSelectors(m *manifest, _ serverFacts, errorf reportFunc) {
	for _, w := range m.workloads() {
		if w.selector != nil && !selectorMatches(w.selector, w.pod.Labels) {
			errorf("%s: does not select its own pods", w.name)
		}
		for _, p := range m.policies {
			if !selectorMatches(&p.Spec.PodSelector, w.pod.Labels) {
				errorf("%s: the policy %s is not for its pods", w.name, p.Name)
			}
		}
		for _, p := range m.monitors {
			if !selectorMatches(&p.Spec.Selector, w.pod.Labels) {
				errorf("%s: the monitor %s does not find its pods", w.name, p.Name)
			}
		}
		if label := w.pod.Labels["sidelock-role"]; (label == "auto") != w.member() {
			errorf("%s: sidelock-role is %q", w.name, label)
		}
		for _, s := range m.services {
			if labels.SelectorFromSet(s.Spec.Selector).Matches(labels.Set(w.pod.Labels)) != w.member() {
				errorf("%s: the service %s finds proxies, or does not find members", w.name, s.Name)
			}
		}
	}
}

// checkBootstrap checks that enough pods start in parallel to bootstrap the cluster, and too few to bootstrap two
// clusters.
func checkBootstrap(m *manifest, _ serverFacts, errorf reportFunc) {
	for _, w := range m.workloads() {
		size, err := strconv.Atoi(w.setting("bootstrap-expect"))
		if err != nil || w.member() && (size > w.replicas || size*2 <= w.replicas) {
			errorf("%s: --bootstrap-expect is %q for %d replicas", w.name, w.setting("bootstrap-expect"), w.replicas)
		}
	}
	for _, s := range m.statefulSets {
		if s.Spec.PodManagementPolicy != "Parallel" {
			errorf("%s: its first pod waits for those that are started after it", s.Name)
		}
	}
}

// checkRollout checks that a rolling update replaces one pod at a time and pauses after each. Without persistent
// volumes, the new pod must start before the old one stops.
func checkRollout(m *manifest, _ serverFacts, errorf reportFunc) {
	for _, s := range m.statefulSets {
		u := s.Spec.UpdateStrategy.RollingUpdate
		if s.Spec.MinReadySeconds < minReadySeconds || u == nil || u.MaxUnavailable == nil || u.MaxUnavailable.IntValue() != 1 {
			errorf("%s: more than one at a time, or in haste", s.Name)
		}
		if p := s.Spec.PersistentVolumeClaimRetentionPolicy; p == nil || p.WhenScaled != "Retain" ||
			p.WhenDeleted != "Retain" {
			errorf("%s: votes are thrown away", s.Name)
		}
	}
	for _, d := range m.deployments {
		u := d.Spec.Strategy.RollingUpdate
		if d.Spec.MinReadySeconds < minReadySeconds || u == nil || fmt.Sprint(u.MaxSurge, u.MaxUnavailable) != "1 0" {
			errorf("%s: more than one at a time, or in haste, or the old one first", d.Name)
		}
	}
}

// minReadySeconds is how long a cluster needs to reassign its roles: 5 seconds until a voter is replaced, plus a
// margin.
const minReadySeconds = 10

// checkJobIsProxy checks that the sidecar of a job is a proxy, so that it never votes, and that other sidecars are
// not.
func checkJobIsProxy(m *manifest, _ serverFacts, errorf reportFunc) {
	for _, w := range m.workloads() {
		if job := w.kind == "CronJob"; job == w.member() {
			errorf("%s: --role is %q", w.name, w.setting("role"))
		}
	}
}

// checkClusterName checks that the cluster is named after its Service, whose name is unique within the namespace.
func checkClusterName(w workload, errorf reportFunc) {
	if name, join := w.setting("cluster-name"), w.setting("join"); name == "" || !strings.HasPrefix(join, "dns:"+name+":") {
		errorf("%s: --cluster-name is %q, and --join %q", w.name, name, join)
	}
}

// checkMeshExclusions checks that peer traffic and probes bypass service mesh proxies.
func checkMeshExclusions(w workload, errorf reportFunc) {
	own := fmt.Sprint(peerPort)
	for name, want := range map[string]string{
		"traffic.sidecar.istio.io/excludeInboundPorts": own + "," + fmt.Sprint(opsPort), "traffic.sidecar.istio.io/excludeOutboundPorts": own,
		"config.linkerd.io/skip-inbound-ports": own + "," + fmt.Sprint(opsPort), "config.linkerd.io/skip-outbound-ports": own,
	} {
		if got := w.pod.Annotations[name]; got != want {
			errorf("%s: the annotation %s is %q, want %q", w.name, name, got, want)
		}
	}
}

// checkPodMonitor checks that the PodMonitor scrapes /metrics on the port of --ops-addr.
func checkPodMonitor(m *manifest, _ serverFacts, errorf reportFunc) {
	for _, p := range m.monitors {
		for _, e := range p.Spec.PodMetricsEndpoints {
			for _, w := range m.workloads() {
				if e.Port == nil || namedPort(w.sidecar(), *e.Port) != addrPort(w.setting("ops-addr")) || e.Path != "/metrics" {
					errorf("%s: no metrics where %s looks for them", w.name, p.Name)
				}
			}
		}
	}
}
