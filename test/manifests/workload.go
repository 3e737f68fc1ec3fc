package manifests

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// workload holds the fields that StatefulSets, Deployments and CronJobs have in common.
type workload struct {
	kind, name   string
	replicas     int                   // 0 for a CronJob
	selector     *metav1.LabelSelector // nil for a CronJob
	podTemplate  corev1.PodTemplateSpec
	volumeClaims []corev1.PersistentVolumeClaim
}

func (m *manifest) workloads() (workloads []workload) {
	for _, o := range m.statefulSets {
		workloads = append(workloads, workload{"StatefulSet", o.Name, replicasOrDefault(o.Spec.Replicas),
			o.Spec.Selector, o.Spec.Template, o.Spec.VolumeClaimTemplates})
	}
	for _, o := range m.deployments {
		workloads = append(workloads, workload{"Deployment", o.Name, replicasOrDefault(o.Spec.Replicas),
			o.Spec.Selector, o.Spec.Template, nil})
	}
	for _, o := range m.cronJobs {
		workloads = append(workloads, workload{"CronJob", o.Name, 0, nil, o.Spec.JobTemplate.Spec.Template, nil})
	}
	return workloads
}

func replicasOrDefault(n *int32) int {
	if n == nil {
		return 1
	}
	return int(*n)
}

// isCentral reports whether the pods run only sidelock, for applications in other pods.
func (w workload) isCentral() bool {
	containers := w.podTemplate.Spec.Containers
	return len(containers) == 1 && containers[0].Name == "sidelock"
}

// isEphemeral reports whether the sidecar's state ends with its pod.
func (w workload) isEphemeral() bool { return w.flagValue("ephemeral") == "true" }

// hasSecureAPI reports whether the API requires TLS and API keys.
func (w workload) hasSecureAPI() bool {
	return w.flagValue("api-tls-cert") != "" && w.flagValue("api-tls-key") != "" && w.flagValue("api-auth-file") != ""
}

// sidecar returns the container named sidelock, or the zero value if there is none.
func (w workload) sidecar() corev1.Container {
	for _, c := range w.containers() {
		if c.Name == "sidelock" {
			return c
		}
	}
	return corev1.Container{}
}

// containers returns all containers of the pod, including init containers.
func (w workload) containers() []corev1.Container {
	return append(append([]corev1.Container{}, w.podTemplate.Spec.InitContainers...), w.podTemplate.Spec.Containers...)
}

// podInfo holds the pod fields that the kubelet exposes through the downward API.
type podInfo struct{ name, ip, zone string }

// imageEnv returns the settings that the container image provides.
func imageEnv() map[string]string {
	return map[string]string{"SIDELOCK_DEFAULT_DATA_DIR": "/data/node", "SIDELOCK_DEFAULT_OPS_ADDR": ":5627"}
}

// sidecarEnv returns the variables of the sidecar in the pod p, including those of its image.
func (w workload) sidecarEnv(p podInfo) (map[string]string, error) {
	known := map[string]string{"metadata.name": p.name, "status.podIP": p.ip,
		"metadata.labels['topology.kubernetes.io/zone']": p.zone}
	env := imageEnv()
	for _, e := range w.sidecar().Env {
		env[e.Name] = w.expandEnvRefs(e.Value)
		if from := e.ValueFrom; from != nil {
			value, ok := "", false
			if from.FieldRef != nil {
				value, ok = known[from.FieldRef.FieldPath]
			}
			if !ok {
				return nil, fmt.Errorf("environment variable %s has the unsupported source %v", e.Name, from)
			}
			env[e.Name] = value
		}
	}
	return env, nil
}

// flagValue returns the value that the sidecar's environment or image gives a flag of serve, or "".
func (w workload) flagValue(flag string) string {
	name := envForFlag(flag)
	for _, e := range w.sidecar().Env {
		if e.Name == name {
			return w.expandEnvRefs(e.Value)
		}
	}
	return imageEnv()[envForFlag("default-"+flag)]
}

// expandEnvRefs replaces $(NAME) by the value of that variable, as the kubelet does.
func (w workload) expandEnvRefs(value string) string {
	for _, e := range w.sidecar().Env {
		value = strings.ReplaceAll(value, "$("+e.Name+")", e.Value)
	}
	return value
}

// flagForEnv returns the flag of serve that corresponds to an environment variable.
func flagForEnv(variable string) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(variable, "SIDELOCK_"), "_", "-"))
}

func envForFlag(flag string) string {
	return "SIDELOCK_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// findMount returns the volume mount that contains path.
func findMount(c corev1.Container, path string) (m corev1.VolumeMount, ok bool) {
	for _, m := range c.VolumeMounts {
		if strings.HasPrefix(path, m.MountPath+"/") {
			return m, true
		}
	}
	return m, false
}

// volume returns the pod's volume with the given name, or the zero value if there is none.
func (w workload) volume(name string) corev1.Volume {
	for _, v := range w.podTemplate.Spec.Volumes {
		if v.Name == name {
			return v
		}
	}
	return corev1.Volume{}
}
