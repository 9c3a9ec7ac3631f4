apiVersion: v2
name: dynomite-operator
description: Runs Dynomite rings on Kubernetes, from DynomiteCluster resources
type: application
version: 0.7.0
appVersion: "0.7.0"
# The pods of a ring need native sidecars, which are stable since 1.33.
kubeVersion: ">=1.33.0-0"
keywords: [dynomite, redis, valkey, database, operator]
annotations:
  artifacthub.io/operator: "true"
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
