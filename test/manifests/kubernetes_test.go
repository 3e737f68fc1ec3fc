package manifests

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// kubernetes are the files, seen from this package.
const kubernetes = "../../deploy/kubernetes"

// aSecret is one as its command makes it.
const aSecret = "pVqYl5T0gk0nD1dM3m0hT2lS5q6uQm7y0cG8aWb9xEo=\n"

// variants are all that can be built, and those that a commented line in them turns on.
var variants = []string{"statefulset", "deployment", "cronjob", "monitored", "elector", "autoscaler"}

// extra are files that are not in the tree: a secret, and a variant with the component that is off
// by default.
func extra() map[string]string {
	return map[string]string{
		"base/peer.secret": aSecret,
		"monitored/kustomization.yaml": "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\n" +
			"resources: [../statefulset]\ncomponents: [../monitoring]\n",
	}
}

func variantOf(t *testing.T, name string) *manifest {
	t.Helper()
	m, err := build(os.DirFS(kubernetes), name, extra())
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	if len(m.workloads()) != 1 {
		t.Fatalf("%s has %d workloads, want one", name, len(m.workloads()))
	}
	return m
}

// violations are the findings of all rules, as "rule: finding".
func violations(m *manifest, f facts) (all []string) {
	for _, r := range rules() {
		r.check(m, f, func(format string, args ...any) { all = append(all, r.name+": "+fmt.Sprintf(format, args...)) })
	}
	return all
}

func TestVariantsObeyEveryRule(t *testing.T) {
	for _, name := range variants {
		for _, v := range violations(variantOf(t, name), theFacts(t)) {
			t.Errorf("%s: %s", name, v)
		}
	}
}

// slip is one change of one file.
type slip struct{ rule, variant, file, old, new string }

const (
	thePod    = "sidecar/podtemplate.yaml"
	theApp    = "application/application.yaml"
	theSet    = "statefulset/statefulset.yaml"
	theDeploy = "deployment/deployment.yaml"
	thePolicy = "base/networkpolicy.yaml"
)

var slips = []slip{
	{"native-sidecar", "statefulset", thePod, "restartPolicy: Always", ""},
	{"flags", "statefulset", thePod, "SIDELOCK_JOIN", "SIDELOCK_JOINS"},
	{"flags", "statefulset", thePod, "args: [serve]", "args: [serve, --ephemeral]"},
	{"probes", "statefulset", thePod, "value: :5627", "value: :5628"},
	{"probes", "cronjob", thePod, "path: /livez", "path: /readyz"},
	{"probes", "statefulset", thePod, `path: "/readyz?settled=1"`, "path: /readyz"},
	{"grace", "statefulset", "sidecar/pod.yaml", "terminationGracePeriodSeconds: 60", "terminationGracePeriodSeconds: 50"},
	{"grace", "deployment", thePod, "value: 5s", "value: 25s"},
	{"images", "statefulset", "sidecar/kustomization.yaml", "newTag: 1.0.0", "newTag: latest"},
	{"images", "cronjob", "cronjob/job.yaml", "image: nightly:1.0.0", "image: nightly"},
	{"privileges", "deployment", thePod, "drop: [ALL]", "drop: [NET_RAW]"},
	{"privileges", "deployment", thePod, "runAsUser: 65532", "runAsUser: 0"},
	{"privileges", "statefulset", theApp, "readOnlyRootFilesystem: true", ""},
	{"privileges", "statefulset", theApp, "runAsNonRoot: true", ""},
	{"resources", "statefulset", thePod, "value: 180MiB", "value: 256MiB"},
	{"resources", "statefulset", thePod, "memory: 256Mi", "cpu: 1"},
	{"service-links", "cronjob", "sidecar/job.yaml", "enableServiceLinks: false", "enableServiceLinks: true"},
	{"secret", "statefulset", "base/kustomization.yaml", "disableNameSuffixHash: true", "disableNameSuffixHash: false"},
	{"secret", "statefulset", thePod, "defaultMode: 0440", "defaultMode: 0444"},
	{"secret", "cronjob", thePod, "mountPath: /etc/sidelock/peer, readOnly: true", "mountPath: /etc/sidelock/peer, readOnly: true, subPath: x"},
	{"secret", "statefulset", theApp, "image: web:", "volumeMounts: [{name: sidelock-peer, mountPath: /secret}]\n        image: web:"},
	{"volumes", "deployment", thePod, "sizeLimit: 1Gi", ""},
	{"volumes", "statefulset", theSet, "      name: sidelock-data", "      name: disk"},
	{"volumes", "deployment", "deployment/ephemeral.yaml", `value: "true"`, `value: "false"`},
	{"api-stays-inside", "statefulset", thePod, "containerPort: 5627}", "containerPort: 5627}\n      - {name: api, containerPort: 5625}"},
	{"api-stays-inside", "deployment", thePod, "- name: SIDELOCK_LOG_FORMAT", "- {name: SIDELOCK_API_ADDR, value: \":5625\"}\n      - name: SIDELOCK_LOG_FORMAT"},
	{"api-stays-inside", "statefulset", "base/service.yaml", "port: 5626", "port: 5625"},
	{"service", "statefulset", "base/service.yaml", "publishNotReadyAddresses: true", ""},
	{"service", "deployment", "base/service.yaml", "clusterIP: None", ""},
	{"service", "deployment", "base/service.yaml", "targetPort: 5626", "targetPort: peer"},
	{"service", "cronjob", thePod, "(SERVICE):5626", "(SERVICE):5627"},
	{"service", "statefulset", thePod, "value: web-sidelock", "value: web"},
	{"mesh", "cronjob", "sidecar/job.yaml", `skip-outbound-ports: "5626"`, `skip-outbound-ports: "5627"`},
	{"mesh", "statefulset", "sidecar/pod.yaml", `excludeInboundPorts: "5626,5627"`, `excludeInboundPorts: "5626"`},
	{"policy", "statefulset", thePolicy, "port: 5626", "port: 5625"},
	{"policy", "statefulset", thePolicy, "    - podSelector:\n        matchLabels:\n          sidelock-group: web # includes the sidecars of jobs", "    - namespaceSelector: {}"},
	{"policy", "statefulset", thePolicy, "matchLabels:\n          kubernetes.io/metadata.name: monitoring", "matchLabels: {} "},
	{"policy", "statefulset", thePolicy, "namespaceSelector:\n        matchLabels:\n          kubernetes.io/metadata.name: monitoring", "ipBlock: {cidr: 0.0.0.0/0} "},
	{"budget", "deployment", "base/pdb.yaml", "maxUnavailable: 1", "maxUnavailable: 2"},
	{"budget", "statefulset", "base/pdb.yaml", "sidelock-group: web", "sidelock-group: other"},
	{"selectors", "statefulset", theSet, "name: web\n  volumeClaim", "name: other\n  volumeClaim"},
	{"selectors", "monitored", "monitoring/podmonitor.yaml", "sidelock-group: web", "sidelock-group: other"},
	{"selectors", "deployment", "base/service.yaml", "sidelock-member: auto", "sidelock-member: never"},
	{"spread", "statefulset", thePod, "kubernetes.io/hostname", "kubernetes.io/os"},
	{"spread", "deployment", thePod, "matchLabelKeys: [pod-template-hash]", ""},
	{"first-start", "statefulset", theSet, "replicas: 3", "replicas: 2"},
	{"first-start", "deployment", theDeploy, "replicas: 3", "replicas: 6"},
	{"first-start", "autoscaler", "autoscaler/autoscaler.yaml", "minReplicas: 3", "minReplicas: 2"},
	{"first-start", "statefulset", theSet, "podManagementPolicy: Parallel", "podManagementPolicy: OrderedReady"},
	{"rollout", "statefulset", theSet, "whenScaled: Retain", "whenScaled: Delete"},
	{"rollout", "statefulset", theSet, "maxUnavailable: 1", "maxUnavailable: 2"},
	{"rollout", "deployment", theDeploy, "maxUnavailable: 0", "maxUnavailable: 1"},
	{"agent", "cronjob", "cronjob/job.yaml", "value: never", "value: auto"},
	{"cluster-name", "statefulset", thePod, "value: $(SERVICE)", "value: other"},
	{"monitor", "monitored", "monitoring/podmonitor.yaml", "port: ops", "port: peer"},
}

func TestEachRuleCatchesItsViolation(t *testing.T) {
	for _, r := range rules() {
		if !slices.ContainsFunc(slips, func(s slip) bool { return s.rule == r.name }) {
			t.Errorf("no violation is known for the rule %s: add one", r.name)
		}
	}
	for _, s := range slips {
		m, err := s.build(t)
		if err != nil {
			t.Errorf("%s with %q: %v", s.file, s.new, err)
			continue
		}
		found := violations(m, theFacts(t))
		if !slices.ContainsFunc(found, func(v string) bool { return strings.HasPrefix(v, s.rule+": ") }) {
			t.Errorf("%s with %q instead of %q is not caught by %s, only by %q", s.file, s.new, s.old, s.rule, found)
		}
	}
}

// build is the variant after the slip.
func (s slip) build(t *testing.T) (*manifest, error) {
	t.Helper()
	files := extra()
	text, err := os.ReadFile(kubernetes + "/" + s.file)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), s.old) {
		t.Fatalf("%s has no %q any more", s.file, s.old)
	}
	files[s.file] = strings.Replace(string(text), s.old, s.new, 1)
	return build(os.DirFS(kubernetes), s.variant, files)
}

func TestWhatAnAPIServerWouldNotKnowIsAFault(t *testing.T) {
	for _, s := range []slip{
		{"unknown field", "statefulset", theSet, "podManagementPolicy", "podManagement"},
		{"other case", "statefulset", theSet, "serviceName", "servicename"},
		{"wrong type", "deployment", theDeploy, "replicas: 3", "replicas: three"},
		{"unknown version", "cronjob", "cronjob/cronjob.yaml", "batch/v1", "batch/v2"},
	} {
		if _, err := s.build(t); err == nil {
			t.Errorf("%s: %q passes in %s", s.rule, s.new, s.file)
		}
	}
}

// TestInitContainersOfTheApplicationMayComeAfterTheSidecar: listed as docs/kubernetes.md says, they
// find it at work.
func TestInitContainersOfTheApplicationMayComeAfterTheSidecar(t *testing.T) {
	m, err := slip{"", "statefulset", theApp, "      containers:\n",
		"      initContainers:\n      - name: sidelock\n      - {name: migrate, image: web}\n      containers:\n"}.build(t)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, c := range m.workloads()[0].pod.Spec.InitContainers {
		names = append(names, c.Name)
	}
	if !slices.Equal(names, []string{"sidelock", "migrate"}) {
		t.Errorf("they start in this order: %v", names)
	}
}

// staged builds an overlay for staging beside production, in one namespace.
func staged(t *testing.T, more, resources string) *manifest {
	t.Helper()
	m, err := build(os.DirFS(kubernetes), "staging", map[string]string{"base/peer.secret": aSecret,
		"staging/kustomization.yaml": "namePrefix: staging-\n" + more + "resources: [" + resources + "]\n"})
	if err != nil {
		t.Fatal(resources, err)
	}
	return m
}

func TestNamePrefix_EachVariant_IsGroupOfItsOwn(t *testing.T) {
	for _, resources := range []string{"../statefulset", "../deployment, ../cronjob"} {
		m := staged(t, "", resources)
		for _, w := range m.workloads() {
			if join := w.setting("join"); join != "dns:"+m.services[0].Name+":5626" {
				t.Errorf("%s joins %s, and the service is %s", w.name, join, m.services[0].Name)
			}
			if name := w.setting("cluster-name"); name != "staging-web-sidelock" {
				t.Errorf("%s is in the group %s", w.name, name)
			}
		}
	}
}

// Kubernetes evicts no pod that two disruption budgets select.
func TestOverlay_OfThePage_SelectsOwnPods(t *testing.T) {
	const labels = "labels: [{pairs: {sidelock-group: staging}, includeSelectors: true}]\n"
	if !strings.Contains(read(t, pages[0]), labels) {
		t.Errorf("%s has another overlay", pages[0])
	}
	production := variantOf(t, "statefulset").workloads()[0].pod.Labels
	m := staged(t, labels, "../statefulset")
	own := m.workloads()[0].pod.Labels
	for _, r := range rules() {
		if r.name == "budget" || r.name == "selectors" || r.name == "service" || r.name == "policy" || r.name == "spread" {
			r.check(m, theFacts(t), t.Errorf)
		}
	}
	if s := m.budgets[0].Spec.Selector; matches(s, production) || !matches(s, own) {
		t.Errorf("the disruption budget selects %v", s)
	}
}

func TestApplication_ImageWithTag_KeepsIt(t *testing.T) {
	m, err := slip{"", "deployment", theApp, "image: web:1.0.0", "image: web:2.3.4"}.build(t)
	if err != nil {
		t.Fatal(err)
	}
	if image := m.workloads()[0].pod.Spec.Containers[0].Image; image != "web:2.3.4" {
		t.Errorf("the image is %s", image)
	}
}

func TestSidecar_ExistingDeployment_KeepsItsOwn(t *testing.T) {
	const shop = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: shop}, spec: {selector: {matchLabels: {app: shop}}, template: {metadata: {labels: {app: shop}},
		spec: {securityContext: {runAsUser: 0}, initContainers: [{name: migrate, image: shop}], containers: [{name: shop, image: shop}], volumes: [{name: data, emptyDir: {}}]}}}}`
	m, err := build(os.DirFS(kubernetes), "shop", map[string]string{
		"shop/kustomization.yaml": "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\nresources: [shop.yaml]\ncomponents: [../sidecar]\n",
		"shop/shop.yaml":          shop,
	})
	if err != nil {
		t.Fatal(err)
	}
	pod := m.workloads()[0].pod.Spec
	var names []string
	for _, c := range append(pod.InitContainers, pod.Containers...) {
		names = append(names, c.Name)
	}
	for _, v := range pod.Volumes {
		names = append(names, v.Name)
	}
	if want := []string{"migrate", "sidelock", "shop", "data", "sidelock-peer", "sidelock-data"}; !slices.Equal(names,
		want) {
		t.Errorf("the pod has %q, want %q", names, want)
	}
	if s := pod.SecurityContext; s.RunAsNonRoot != nil || *s.RunAsUser != 0 {
		t.Errorf("the application may no longer run as root: %+v", s)
	}
}
