apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
failCgroupV1: false
failSwapOn: false
cgroupDriver: cgroupfs
cgroupRoot: {{cgroup}}
oomScoreAdj: 0
authentication:
  anonymous: {enabled: false}
  webhook: {enabled: true}
  x509: {clientCAFile: {{pki}}/ca.crt}
authorization: {mode: Webhook}
tlsCertFile: {{pki}}/{{node}}-kubelet.crt
tlsPrivateKeyFile: {{pki}}/{{node}}-kubelet.key
clusterDNS: ["{{dns}}"]
clusterDomain: cluster.local
containerRuntimeEndpoint: unix://{{dir}}/containerd.sock
# The machine's own name servers are out of reach.
resolvConf: {{state}}/resolv-none.conf
podLogsDir: {{dir}}/pod-logs
volumePluginDir: {{dir}}/volume-plugins
# The machine's disk is not the cluster's: how full it is must evict no pod and
# collect no image that was loaded by hand and can be pulled from nowhere.
evictionHard:
  memory.available: 100Mi
  nodefs.available: 0%
  nodefs.inodesFree: 0%
  imagefs.available: 0%
  imagefs.inodesFree: 0%
imageGCHighThresholdPercent: 100
imageGCLowThresholdPercent: 99
# A lease renewed every 2.5 s lets the control plane notice a dead node soon.
nodeLeaseDurationSeconds: 10
serializeImagePulls: false
syncFrequency: 10s
kubeAPIQPS: 100
kubeAPIBurst: 200
