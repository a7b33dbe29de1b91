apiVersion: v2
name: weir
description: A cluster of Weir, the stream processor, and the operator for its WeirJobs. One release for each namespace.
version: 0.1.0-dev
appVersion: 0.1.0-dev
kubeVersion: ">=1.30.0-0"
