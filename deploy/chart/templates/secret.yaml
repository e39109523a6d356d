{{- /*
The operator's token, generated once. A hook is no part of the release, so no upgrade, rollback or uninstall changes or deletes it.
"weir.checkToken" refuses the cases in which a missing Secret does not mean a new cluster.
*/}}
{{- $logins := include "weir.loginsSecret" . }}
{{- if and $logins (not .Values.auth.secretName) (not (lookup "v1" "Secret" .Release.Namespace $logins)) -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $logins }}
  {{- include "weir.metadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
data:
  token: {{ randBytes 32 | sha256sum | b64enc | quote }}
{{- end }}
