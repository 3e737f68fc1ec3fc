package manifests

import "time"

// serverFacts are the properties of the current sidelock binary that the files in deploy/ must be consistent with.
type serverFacts struct {
	serveFlags                 map[string]bool // flags of `sidelock serve`
	drainTimeout               time.Duration   // default of --drain-timeout
	leaveTimeout, closeTimeout time.Duration   // timeouts for leaving the cluster (--ephemeral) and for the rest of the shutdown
}

// reportFunc reports one violation of a rule.
type reportFunc func(format string, args ...any)

// rule checks one variant.
type rule struct {
	name  string
	check func(*manifest, serverFacts, reportFunc)
}

// rules returns all rules. A test requires an example violation for each.
func rules() []rule {
	return []rule{
		{"native-sidecar", perWorkload(checkNativeSidecar)},
		{"flags", checkSettings},
		{"probes", perWorkload(checkProbes)},
		{"grace", checkGracePeriod},
		{"images", perWorkload(checkImageVersionTags)},
		{"privileges", perWorkload(checkPrivileges)},
		{"resources", perWorkload(checkResources)},
		{"leave", perWorkload(checkLeaveHook)},
		{"secret", checkPeerSecret},
		{"volumes", checkDataDirVolume},
		{"backups", perWorkload(checkDataDirExcludedFromBackups)},
		{"autoscaler", perWorkload(checkOnlyProxyIsSafeToEvict)},
		{"api-stays-inside", checkAPINotExposed},
		{"service", checkHeadlessJoinService},
		{"policy", checkNetworkPolicy},
		{"budget", checkDisruptionBudget},
		{"selectors", checkSelectors},
		{"spread", perWorkload(checkTopologySpread)},
		{"first-start", checkBootstrapPodCount},
		{"init", perWorkload(checkNoAutomaticBootstrap)},
		{"rollout", checkRollout},
		{"proxy", checkJobIsProxy},
		{"cluster-name", perWorkload(checkClusterName)},
		{"monitor", checkPodMonitor},
		{"service-monitor", checkServiceMonitor},
		{"mesh", perWorkload(checkMeshExclusions)},
	}
}

// perWorkload returns a check that applies check to every workload of a manifest.
func perWorkload(check func(workload, reportFunc)) func(*manifest, serverFacts, reportFunc) {
	return func(m *manifest, _ serverFacts, errorf reportFunc) {
		for _, w := range m.workloads() {
			check(w, errorf)
		}
	}
}
