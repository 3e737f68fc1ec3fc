# Three replicas of an application, each with a sidecar. The sidecars find each other through Nomad service discovery.
#
#   nomad var put nomad/jobs/web peer_secret="$(openssl rand -base64 32)"
#   nomad job run sidelock.nomad.hcl
job "web" {
  group "web" {
    count = 3

    # Replace one allocation at a time, and start the new one first so that it can replace the old one as a voter.
    update {
      canary           = 1
      auto_promote     = true
      max_parallel     = 1
      min_healthy_time = "10s"
    }

    # Prefer different machines.
    spread {
      attribute = "${node.unique.id}"
    }

    # The tasks share a loopback interface for the API. Peers and probes use host ports.
    network {
      mode = "bridge"
      port "peer" {
        to = 5626
      }
      port "ops" {
        to = 5627
      }
    }

    # There is no health check because sidecars must discover each other through this service before they are ready.
    service {
      name     = "web-sidelock"
      provider = "nomad"
      port     = "peer"
    }

    service {
      name     = "web-sidelock-ops"
      provider = "nomad"
      port     = "ops"
      check {
        type     = "http"
        path     = "/readyz?stable=1" # makes a rolling update wait for the voter that it stopped
        interval = "5s"
        timeout  = "2s"
      }
    }

    task "sidelock" {
      driver = "docker"
      user   = "65532:65532"

      # The sidecar starts before the application and runs alongside it. Nomad does not wait for it to become ready, so
      # the application must retry on 503.
      lifecycle {
        hook    = "prestart"
        sidecar = true
      }

      # The sidecar needs up to 5 s to drain, 15 s to leave the cluster, and 7 s to shut down. Nomad allows at most 30 s
      # unless you raise max_kill_timeout.
      kill_timeout = "30s"

      config {
        image           = "sidelock:1.0.0"
        args            = ["serve"]
        readonly_rootfs = true
        cap_drop        = ["all"]
        security_opt    = ["no-new-privileges"]
      }

      env {
        SIDELOCK_NODE             = "web-${NOMAD_SHORT_ALLOC_ID}" # not the index, which two allocations can share during an update
        SIDELOCK_ZONE             = "${node.datacenter}"
        SIDELOCK_DATA_DIR         = "${NOMAD_TASK_DIR}/sidelock"
        SIDELOCK_EPHEMERAL        = "true" # the data is deleted with the allocation
        SIDELOCK_PEER_ADDR        = ":5626"
        SIDELOCK_PEER_ADVERTISE   = "${NOMAD_HOST_ADDR_peer}"
        SIDELOCK_PEER_SECRET_FILE = "${NOMAD_SECRETS_DIR}/peer.secret"
        SIDELOCK_OPS_ADDR         = ":5627"
        SIDELOCK_CLUSTER_NAME     = "web"
        SIDELOCK_BOOTSTRAP_EXPECT = "3"
        SIDELOCK_JOIN             = "file:${NOMAD_TASK_DIR}/peers"
        SIDELOCK_DRAIN_TIMEOUT    = "5s" # the application has already exited
        SIDELOCK_LOG_FORMAT       = "json"
        GOMEMLIMIT                = "358MiB"
      }

      # The addresses of all sidecars, reloaded without a restart. With Consul, set provider = "consul" above, and use
      # `range service "web-sidelock|any"` here.
      template {
        destination = "local/peers"
        change_mode = "noop"
        data        = <<EOF
{{ range nomadService "web-sidelock" }}{{ .Address }}:{{ .Port }}
{{ end }}
EOF
      }

      # The peer secret, also reloaded without a restart (docs/operations/security.md).
      template {
        destination = "secrets/peer.secret"
        change_mode = "noop"
        perms       = "0400"
        uid         = 65532
        gid         = 65532
        data        = <<EOF
{{ with nomadVar "nomad/jobs/web" }}{{ .peer_secret }}{{ end }}
EOF
      }

      # memory_max requires memory oversubscription. Without it, set memory to 512: at 64, a sidecar with 10,000 locks
      # runs out of memory.
      resources {
        cpu        = 100
        memory     = 64
        memory_max = 512
      }
    }

    task "web" {
      driver = "docker"
      leader = true # stops first, while the sidecar still runs

      # The response is not logged, because anyone who knows the lease ID in it can release the lock.
      config {
        image   = "web:1.0.0" # your application; this example needs a shell and curl
        command = "sh"
        args    = ["-c", "while sleep 1; do curl -fsSN -o /dev/null --noproxy '*' -H 'Sidelock-Socket: direct' -X POST localhost:5625/v1/locks/example/hold; done"]
      }

      resources {
        cpu    = 50
        memory = 64
      }
    }
  }
}
