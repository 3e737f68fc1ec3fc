# /etc/default/vip-manager.yml on each machine with a database. The address `ip` moves to the primary.
ip: 10.0.0.100
netmask: 24
interface: eth0

dcs-type: consul
dcs-endpoints:
  - http://127.0.0.1:5625
consul-token: @VIP_MANAGER_KEY@
trigger-key: service/main/leader
trigger-value: db-1 # `name` in patroni.yml
