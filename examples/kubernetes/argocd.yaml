# Deploys the Helm chart with Argo CD, which needs no special values. First push the chart to your registry:
#   ops/package/chart .
#   helm push posthouse-chart-0.5.0.tgz oci://images.example.org/charts
#
# Every sync runs the chart's hooks, so you scale by changing `replicas`. Before the sync, posthouse-issue creates or renews
# the certificates, and posthouse-drain drains surplus nodes and readmits returning ones. After it, posthouse-forget forgets
# the removed nodes.
#
# Change `replicas` only in a full sync. A sync of selected resources runs no hooks, so it drains no node.
#
# The drain job does nothing at the first sync. It also does nothing if a pod is not ready and `replicas` is unchanged, so it
# never blocks a repair. A change of `replicas` fails while posthouse-0 is down, and all pods stay. To change the size of a
# cluster that has never started, sync once with scaling.hooks=false.
#
# Create the Secrets that the jobs need before the first sync: those of imagePullSecrets, and the shared CA of several
# regions.
#
# Turn automatic syncs off before you add backup volumes or restore, and sync where those steps run `helm upgrade`. Argo CD
# would otherwise recreate the deleted StatefulSet too early.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: posthouse, namespace: argocd}
spec:
  project: default
  source:
    repoURL: images.example.org/charts
    chart: posthouse
    targetRevision: 0.5.0
    helm:
      valuesObject:
        image: {repository: images.example.org/posthouse}
  destination: {server: "https://kubernetes.default.svc", namespace: relay}
  syncPolicy:
    syncOptions: [CreateNamespace=true]
