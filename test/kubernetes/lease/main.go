// The lease command takes part in a client-go leader election and writes work records while it is the leader. It uses
// the same election timeouts as the Kubernetes control plane. Usage:
//
//	lease DIR KUBECONFIG
//
// The probe command analyzes the records. This program is a separate module so that sidelock does not depend on
// client-go.
package main

import (
	"context"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/sidelock/sidelock/test/kubernetes/work"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

func main() {
	host, err := os.Hostname()
	check(err)
	file, err := os.OpenFile(filepath.Join(os.Args[1], host), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	check(err)
	config, err := clientcmd.BuildConfigFromFlags("", os.Args[2])
	check(err)
	api, err := kubernetes.NewForConfig(config)
	check(err)
	for {
		leaderelection.RunOrDie(context.Background(), leaderelection.LeaderElectionConfig{
			Lock: &resourcelock.LeaseLock{
				LeaseMeta:  meta.ObjectMeta{Name: "leader", Namespace: "default"},
				Client:     api.CoordinationV1(),
				LockConfig: resourcelock.ResourceLockConfig{Identity: host},
			},
			LeaseDuration: 15 * time.Second,
			RenewDeadline: 10 * time.Second,
			RetryPeriod:   2 * time.Second,
			Callbacks: leaderelection.LeaderCallbacks{
				OnStartedLeading: func(ctx context.Context) {
					check(work.WriteRecordsWhile(func() bool { return ctx.Err() == nil }, file, uint64(time.Now().UnixMicro())))
				},
				OnStoppedLeading: func() {},
			},
		})
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
