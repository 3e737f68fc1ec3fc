# /etc/sidelock/keys.yaml on all machines. Replace each @PLACEHOLDER@ with a secret, as docs/guides/postgresql.md shows.
keys:
  - name: patroni
    key: @PATRONI_KEY@
    verbs: [read, write]
    prefixes: [service/main] # `main` is the `scope` in patroni.yml
  - name: vip-manager
    key: @VIP_MANAGER_KEY@
    verbs: [read]
    prefixes: [service/main/leader]
  - name: admin
    key: @ADMIN_KEY@
    verbs: [read, write, admin]
    prefixes: ["*"]
