apiVersion: v2
name: weir
description: A cluster of Weir, the stream processor, and the operator for its WeirJobs. One release for each namespace.
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.30.0-0"
