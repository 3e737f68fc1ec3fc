apiVersion: v2
name: sidelock
description: Distributed locks, leases and leader election, as a central cluster or as a sidecar in your own pods
type: application
version: 1.0.0
appVersion: 1.0.0
kubeVersion: ">=1.29.0-0"
home: https://github.com/sidelock/sidelock
sources:
  - https://github.com/sidelock/sidelock
keywords: [lock, lease, leader-election, raft]
annotations:
  licenses: Apache-2.0
