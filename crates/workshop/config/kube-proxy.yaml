apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
bindAddress: "{{any}}"
clusterCIDR: "{{pods}}"
hostnameOverride: {{node}}
oomScoreAdj: 0
clientConnection: {kubeconfig: {{pki}}/kube-proxy.kubeconfig}
conntrack: {maxPerCore: 0, min: 0}
nftables: {minSyncPeriod: 100ms}
