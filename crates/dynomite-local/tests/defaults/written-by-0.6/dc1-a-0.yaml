cluster:
  namespace: ''
  name: ring
  uid: ring
clusterGeneration: 1
generation: 1
node:
  name: dc1-a-0
  podUid: ''
  datacenter: dc1
  rack: dc1-a
  token: 1383429731
  host: 10.77.0.1
peers:
- host: 10.77.0.2
  port: 8101
  datacenter: dc1
  rack: dc1-b
  token: 1383429731
- host: 10.77.0.3
  port: 8101
  datacenter: dc1
  rack: dc1-c
  token: 1383429731
donors:
- name: dc1-b-0
  host: 10.77.0.2
  port: 8443
- name: dc1-c-0
  host: 10.77.0.3
  port: 8443
serve: true
consistency:
  read: DC_QUORUM
  write: DC_QUORUM
order:
  kind: one
  waitSeconds: 300
log:
  backlogBytes: 268435456
  yields: false
  firstGroup: 1383429731
engine:
  timeoutMs: 5000
  settings:
    hash_tag: '{}'
store:
  kind: redis
  persistence: aof
  maxMemoryBytes: 0
  settings: {}
health:
  intervalMs: 500
  timeoutMs: 1000
  failureThreshold: 2
