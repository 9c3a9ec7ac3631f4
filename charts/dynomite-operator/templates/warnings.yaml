{{- if and .Values.crds.install .Values.crds.warnings }}
{{- $metadata := printf "\nmetadata:\n  labels:\n%s\n" (include "dynomite-operator.labels" . | indent 4) }}
{{ .Files.Get "files/warnings.yaml" | replace "\nmetadata:\n" $metadata }}
{{- end }}
