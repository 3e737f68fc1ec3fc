# Objects that are needed once per sidelock cluster.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- service.yaml
- pdb.yaml
- networkpolicy.yaml

# The secret that sidecars need to join the cluster. Create the file once in this directory, and do not commit it:
#
#   (umask 077; openssl rand -base64 32 > peer.secret)
secretGenerator:
- name: sidelock-peer
  files:
  - peer.secret
  options:
    # Sidecars reload the file when it changes (docs/operations/security.md). A hash suffix would trigger a rolling
    # restart instead, during which some sidecars would not have the new secret yet.
    disableNameSuffixHash: true
