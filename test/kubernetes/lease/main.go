// The lease command takes part in a client-go leader election and writes work records while it is the leader. It uses
// the same election timeouts as the Kubernetes control plane. Usage:
//
//	lease [-release-on-cancel] DIR KUBECONFIG
//
// The Lease is named after DIR, where the probe command finds the records. This program is a separate module so that
// sidelock does not depend on client-go.
package main

import (
	"context"
	"flag"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/test/kubernetes/work"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

func main() {
	releaseOnCancel := flag.Bool("release-on-cancel", false, "set client-go's ReleaseOnCancel")
	flag.Parse()
	dir, kubeconfig := flag.Arg(0), flag.Arg(1)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	host, err := os.Hostname()
	check(err)
	file, err := os.OpenFile(filepath.Join(dir, host), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	check(err)
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	check(err)
	api, err := kubernetes.NewForConfig(config)
	check(err)
	for ctx.Err() == nil {
		leaderelection.RunOrDie(ctx, leaderelection.LeaderElectionConfig{
			Lock: &resourcelock.LeaseLock{
				LeaseMeta:  meta.ObjectMeta{Name: filepath.Base(dir), Namespace: "default"},
				Client:     api.CoordinationV1(),
				LockConfig: resourcelock.ResourceLockConfig{Identity: host},
			},
			LeaseDuration:   15 * time.Second,
			RenewDeadline:   10 * time.Second,
			RetryPeriod:     2 * time.Second,
			ReleaseOnCancel: *releaseOnCancel,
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
