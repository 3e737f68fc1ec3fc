#!/usr/bin/env bash
# Topic: Kubernetes tooling
# kustomize 5.8.2: a patch of one field turns a number in another field into a string, if a
# replacement has created that.
#
# Expected by most people: a patch changes the fields that it names, so a Deployment that had the
# number 60 still has it.
#
# Observed: a replacement with "options: {create: true}" puts the number 60 where there was no
# field. Without a patch, the output has 60. With a patch of another field of the object, the output
# has "60", a string that an API server refuses. kustomize reports no error.
#
# Source: the replacement creates the field without a type (doField in kyaml/yaml/match.go). A merge
# patch sets all fields of the object again. There, FieldSetter in kyaml/yaml/fns.go takes a number
# without a type for a string, and quotes it. To set single numbers and booleans in fields that may
# be absent, use a patch instead of a replacement.
set -euo pipefail

version=v5.8.2
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
GOBIN="$dir" go install "sigs.k8s.io/kustomize/kustomize/v5@$version" 2>install.log || { cat install.log; exit 1; }

mkdir -p component plain patched
cat >component/kustomization.yaml <<'YAML'
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [source.yaml]
replacements:
- source: {kind: PodTemplate, name: source, fieldPath: template.spec.terminationGracePeriodSeconds}
  targets:
  - select: {kind: Deployment}
    fieldPaths: [spec.template.spec.terminationGracePeriodSeconds]
    options: {create: true}
YAML
cat >component/source.yaml <<'YAML'
apiVersion: v1
kind: PodTemplate
metadata: {name: source}
template: {spec: {terminationGracePeriodSeconds: 60}}
YAML
cat >plain/deployment.yaml <<'YAML'
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec: {template: {spec: {hostname: a}}}
YAML
cp plain/deployment.yaml patched/
printf 'resources: [deployment.yaml]\ncomponents: [../component]\n' | tee plain/kustomization.yaml >patched/kustomization.yaml
cat >>patched/kustomization.yaml <<'YAML'
patches:
- patch: '{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {template: {spec: {subdomain: b}}}}'
YAML

seconds() { ./kustomize build "$1" | awk '$1 == "kind:" {kind = $2} kind == "Deployment" && /terminationGrace/ {print $2}'; }
printf 'kustomize %s\nwithout a patch: %s\nwith a patch of another field: %s\n' "$version" "$(seconds plain)" "$(seconds patched)"
[ "$(seconds plain)" = 60 ] && [ "$(seconds patched)" = '"60"' ]
