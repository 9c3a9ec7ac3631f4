{{- if .Values.crds.install }}
{{- range $path, $_ := .Files.Glob "files/crds/*.yaml" }}
---
{{- /* The file goes in as text, so that every number stays as it was generated. */}}
{{- $metadata := printf "\nmetadata:\n  labels:\n%s\n" (include "dynomite-operator.labels" $ | indent 4) }}
{{- if $.Values.crds.keep }}
{{- $metadata = printf "\nmetadata:\n  annotations:\n    helm.sh/resource-policy: keep\n    argocd.argoproj.io/sync-options: Prune=false,Delete=false\n    kustomize.toolkit.fluxcd.io/prune: disabled\n  labels:\n%s\n" (include "dynomite-operator.labels" $ | indent 4) }}
{{- end }}
{{- /* The labels of the file continue the list of the chart's labels. */}}
{{ $.Files.Get $path | replace "\nmetadata:\n  labels:\n" "\nmetadata:\n" | replace "\nmetadata:\n" $metadata }}
{{- end }}
{{- end }}
