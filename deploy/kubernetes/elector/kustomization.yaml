# This overlay is for applications that query the retired leader-elector image for the current leader. It adds a sidecar
# to their pods and replaces the image of the leader-elector container.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../deployment
patches:
- path: leader-elector.yaml
